# Alert rules for Prometheus. They expect one job for each cluster, with a name that begins
# with "e2d". The annotation "manual" names the page of e2d's manual that says what to do.
# "runbook_url" links to that page. It is empty until a recording rule "e2d:manual" has the
# address of your copy of the manual in its label "url": see the page "Monitoring".
# Each rule keeps the label "namespace", by which Alertmanager routes in Kubernetes.
# "for" begins again after the shortest recovery, so "resets" counts how often a fault has returned.
groups:
  - name: e2d-critical
    rules:
      - alert: E2dNoQuorum
        # With one or two voters, nobody serves during a defragmentation. It gets ten minutes.
        expr: >-
          (
            max by (job, namespace) (e2d_etcd_ready) == 0
            or resets((max by (job, namespace) (e2d_etcd_ready))[15m:15s]) >= 5
          )
          unless on (job, namespace) (
            e2d_defrag_running == 1
            and min_over_time(e2d_defrag_running[10m]) == 0
            and max_over_time(e2d_cluster_size[15m]) < 3
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no quorum, or loses it again and again."
          description: >-
            Run e2d status on each node of {{ $labels.job }} that is up. It names the cause. Do not
            run e2d recover unless the status advises it.
          manual: disasters/quorum-lost
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/disasters/quorum-lost.html{{ end }}'
      - alert: E2dAllNodesDown
        # Targets that have vanished from service discovery count as down for an hour.
        # Without agents etcd still serves, so they get an hour from their last current backups.
        expr: >-
          group by (job, namespace) (
            max_over_time(up{job=~"e2d.*"}[1h]) or max_over_time(e2d_backups_current[90m])
          )
          unless on (job, namespace) up == 1
          unless on (job, namespace) (
            max_over_time(e2d_backups_current[1h]) == 1
            unless on (job, namespace) max_over_time(e2d_etcd_ready[1h])
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No e2d of {{ $labels.job }} answers."
          description: >-
            First check with etcdctl endpoint health whether etcd of {{ $labels.job }} still serves.
            If it does, only e2d or the route from Prometheus is down: restore nothing.
          manual: disasters/all-machines-lost
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/disasters/all-machines-lost.html{{ end }}'
      - alert: E2dHalted
        # One node for each code, unless another alert wakes somebody. The rest are warnings.
        # The node that has the alert keeps it. If the voters say "healthy", a spare has halted.
        expr: >-
          topk by (job, namespace, code) (1,
            e2d_plan_code{code=~"E2D-H.*"} == 1
              and on (job, namespace, instance, code) ALERTS{alertname="E2dHalted", severity="critical"}
            or 0 * (e2d_plan_code{code=~"E2D-H.*"} == 1)
          )
          unless on (job, namespace) max by (job, namespace) (e2d_etcd_ready) == 0
          unless on (job, namespace) e2d_two_clusters == 1
          unless on (job, namespace, instance) (e2d_etcd_ready == 0 and on (job, namespace) e2d_healthy == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has halted and needs an operator: run e2d status there."
          description: >-
            Run e2d status on {{ $labels.instance }}, and then e2d explain {{ $labels.code }}.
          manual: runbook/{{ $labels.code }}
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/{{ $labels.code }}.html{{ end }}'
      - alert: E2dTwoClusters
        expr: max by (job, namespace) (e2d_two_clusters) == 1
        for: 1m
        labels: {severity: critical, code: E2D-H14}
        annotations:
          summary: "Two separate etcd clusters use the cluster name of {{ $labels.job }}."
          description: >-
            Run e2d status on each node of {{ $labels.job }}, and compare their clusters. Delete no
            data.
          manual: disasters/two-clusters
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/disasters/two-clusters.html{{ end }}'
      - alert: E2dRestoreDue
        # Nobody can stop the countdown of 30 seconds in time. That of three minutes fires.
        expr: max by (job, namespace) (e2d_plan_code{code="E2D-W23"}) == 1
        for: 1m
        labels: {severity: critical, code: E2D-W23}
        annotations:
          summary: "{{ $labels.job }} is lost, and e2d is about to restore it."
          description: >-
            If you can bring the old disks back, run e2d recover --stop now on a node of
            {{ $labels.job }}. They may have writes that no backup has.
          manual: runbook/E2D-W23
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W23.html{{ end }}'
      - alert: E2dDatabaseFull
        # e2d gets time to repair it. With maintenance.onNoSpace: report, remove "for".
        # A member does not list its alarms while it is being defragmented.
        expr: >-
          max by (job, namespace) (
            e2d_etcd_alarm{alarm="NOSPACE"}
            or max_over_time(e2d_etcd_alarm{alarm="NOSPACE"}[15m])
              and on (job, namespace, instance) e2d_etcd_ready == 0
          ) == 1
        for: 10m
        labels: {severity: critical, code: E2D-W12}
        annotations:
          summary: "{{ $labels.job }} refuses writes: its database is full (NOSPACE)."
          description: >-
            Run e2d status --full on a node of {{ $labels.job }}. It says why e2d has not freed space.
          manual: disasters/full
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/disasters/full.html{{ end }}'
      - alert: E2dDatabaseKeepsFilling
        # It was full in four periods of five minutes within the hour, and lately.
        # A scrape may miss each of those alarms.
        expr: >-
          count_over_time(
            group by (job, namespace) (e2d_database_full_total > e2d_database_full_total offset 5m)[1h:5m]
          ) >= 4
          and on (job, namespace) increase(e2d_database_full_total[20m]) > 0
          unless on (job, namespace) ALERTS{alertname="E2dDatabaseFull", alertstate="firing"}
        labels: {severity: critical, code: E2D-W12}
        annotations:
          summary: "{{ $labels.job }} often refuses writes: its database fills up after each repair."
          description: >-
            Run e2d keys top on a node of {{ $labels.job }} to see which keys are written most.
          manual: disasters/full
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/disasters/full.html{{ end }}'
      - record: e2d:disk_nearly_full
        # etcd stops if it cannot allocate the next 64 MB of its log. It frees as much now and then.
        expr: >-
          e2d_disk_free_bytes < 128 * 1024^2
          or resets((e2d_disk_free_bytes >= bool 128 * 1024^2)[20m:30s]) >= 4
      - alert: E2dDiskNearlyFull
        # The members' disks fill together, so one is named. The node that has the alert keeps it.
        expr: >-
          topk by (job, namespace) (1,
            1 + e2d:disk_nearly_full and on (job, namespace, instance) ALERTS{alertname="E2dDiskNearlyFull"}
            or 0 * e2d:disk_nearly_full
          )
          unless on (job, namespace) ALERTS{alertname="E2dNoQuorum", alertstate="firing"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The disk of etcd on {{ $labels.instance }} is nearly full."
          description: >-
            Free space on the disk of {{ $labels.instance }}, or enlarge it. Delete nothing in
            etcd's data directory.
          manual: disasters/full
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/disasters/full.html{{ end }}'
  - name: e2d-warning
    rules:
      - alert: E2dHalted
        expr: >-
          e2d_plan_code{code=~"E2D-H.*"} == 1
          unless on (job, namespace, instance) ALERTS{alertname="E2dHalted", severity="critical"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has halted and needs an operator: run e2d status there."
          description: >-
            Run e2d status on {{ $labels.instance }}, and then e2d explain {{ $labels.code }}.
          manual: runbook/{{ $labels.code }}
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/{{ $labels.code }}.html{{ end }}'
      - alert: E2dNodeDown
        # During a pause, a machine may be down for its maintenance.
        expr: >-
          (up{job=~"e2d.*"} == 0 or resets(up{job=~"e2d.*"}[30m]) >= 5)
          unless on (job, namespace) e2d_paused == 1
          unless on (job, namespace) ALERTS{alertname="E2dAllNodesDown", alertstate="firing"}
        for: 10m
        labels: {severity: warning, code: E2D-W85}
        annotations:
          summary: "e2d on {{ $labels.instance }} does not answer, or often fails to."
          description: >-
            Check whether the machine {{ $labels.instance }} is up, and whether e2d runs there. Its
            etcd may still serve.
          manual: disasters/machine-lost
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/disasters/machine-lost.html{{ end }}'
      - alert: E2dNodeNotServing
        # A learner, a spare and a pause are expected. A halt and an outage have their own alerts.
        expr: >-
          e2d_etcd_ready == 0
          unless on (job, namespace, instance) e2d_plan_code{code=~"E2D-W07|E2D-W13|E2D-W21|E2D-H.*"} == 1
          unless on (job, namespace) ALERTS{alertname="E2dNoQuorum", alertstate="firing"}
        for: 10m
        labels: {severity: warning, code: E2D-W85}
        annotations:
          summary: "etcd on {{ $labels.instance }} does not serve, and the node is not a spare."
          description: >-
            Run e2d status on {{ $labels.instance }}. It names the cause.
          manual: disasters/index
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/disasters/index.html{{ end }}'
      - alert: E2dVotersMissing
        expr: max by (job, namespace) (e2d_etcd_members{role="voter"}) < max by (job, namespace) (e2d_cluster_size)
        for: 10m
        labels: {severity: warning, code: E2D-W86}
        annotations:
          summary: "{{ $labels.job }} has fewer voters than its target size."
          description: >-
            Run e2d status on a node of {{ $labels.job }}. It says whether a new node is needed, or
            why one does not join.
          manual: disasters/machine-lost
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/disasters/machine-lost.html{{ end }}'
      - alert: E2dLoopStuck
        expr: e2d_alive == 0
        for: 5m
        labels: {severity: warning, code: E2D-W45}
        annotations:
          summary: "e2d on {{ $labels.instance }} is stuck: its control loop fails or hangs."
          description: >-
            Read e2d's log on {{ $labels.instance }}. Its etcd may still serve.
          manual: runbook/E2D-W45
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W45.html{{ end }}'
      - alert: E2dDenied
        expr: e2d_etcd_denied == 1
        for: 5m
        labels: {severity: warning, code: E2D-W11}
        annotations:
          summary: "etcd on {{ $labels.instance }} denies e2d access."
          description: >-
            Run e2d status on {{ $labels.instance }}, and then e2d explain E2D-W11.
          manual: runbook/E2D-W11
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W11.html{{ end }}'
      - alert: E2dDatabaseLarge
        # The least in use is what compactions and defragmentations do not free.
        expr: min_over_time(e2d_etcd_db_size_in_use_bytes[10m]) > 0.8 * e2d_etcd_quota_bytes
        for: 10m
        labels: {severity: warning, code: E2D-W47}
        annotations:
          summary: "The database on {{ $labels.instance }} is near its quota: run e2d keys top."
          description: >-
            Run e2d keys top on {{ $labels.instance }} to see which keys take the space.
          manual: runbook/E2D-W47
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W47.html{{ end }}'
      - alert: E2dDatabaseFillingUp
        # The last condition tells growth from one large import.
        expr: >-
          predict_linear(min_over_time(e2d_etcd_db_size_in_use_bytes[1h])[6h:10m], 86400)
            > e2d_etcd_quota_bytes
          and min_over_time(e2d_etcd_db_size_in_use_bytes[1h]) > 0.5 * e2d_etcd_quota_bytes
          and min_over_time(e2d_etcd_db_size_in_use_bytes[1h])
            > 1.005 * min_over_time(e2d_etcd_db_size_in_use_bytes[1h] offset 1h)
        for: 90m
        labels: {severity: warning, code: E2D-W47}
        annotations:
          summary: "The database on {{ $labels.instance }} will be full within a day: run e2d keys top."
          description: >-
            Run e2d keys top on {{ $labels.instance }} to see which keys take the space.
          manual: runbook/E2D-W47
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W47.html{{ end }}'
      - alert: E2dDiskTooSmall
        expr: >-
          e2d_disk_free_bytes
          < 1.2 * max_over_time(e2d_etcd_db_size_in_use_bytes[15m]) + 128 * 1024^2
        for: 30m
        labels: {severity: warning, code: E2D-W46}
        annotations:
          summary: "The disk on {{ $labels.instance }} has no room for a defragmentation."
          description: >-
            Free space on the disk of {{ $labels.instance }}, or enlarge it. It needs room for a second
            copy of the database.
          manual: runbook/E2D-W46
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W46.html{{ end }}'
      - alert: E2dResourceRunningOut
        # e2d_limit_used_ratio says which. It also has resources with alerts of their own.
        expr: e2d_warning_code{code="E2D-W75"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A resource on {{ $labels.instance }} is near its limit."
          description: >-
            Run e2d status on {{ $labels.instance }}. It names the resource and its limit.
          manual: runbook/E2D-W75
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W75.html{{ end }}'
      - alert: E2dSettingsDiffer
        # e2d waits ten minutes for a rolling change before it warns.
        expr: e2d_warning_code{code="E2D-W78"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} and another node differ in a setting: run e2d status."
          description: >-
            Run e2d status on {{ $labels.instance }}. It names the setting and the nodes.
          manual: runbook/E2D-W78
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W78.html{{ end }}'
      - alert: E2dDiskSlow
        expr: e2d_warning_code{code="E2D-W50"} > 0
        for: 5m
        labels: {severity: warning, code: E2D-W50}
        annotations:
          summary: "etcd's disk on {{ $labels.instance }} is slow."
          description: >-
            Run e2d status on {{ $labels.instance }}, and then e2d explain E2D-W50.
          manual: runbook/E2D-W50
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W50.html{{ end }}'
      - alert: E2dLinkSlow
        expr: max by (job, namespace) (e2d_warning_code{code="E2D-W51"}) > 0
        for: 5m
        labels: {severity: warning, code: E2D-W51}
        annotations:
          summary: "A link between members of {{ $labels.job }} is slow."
          description: >-
            Run e2d status on a node of {{ $labels.job }}, and then e2d explain E2D-W51.
          manual: runbook/E2D-W51
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W51.html{{ end }}'
      - alert: E2dLeaderChangesOften
        expr: max by (job, namespace) (e2d_warning_code{code="E2D-W52"}) > 0
        for: 1m
        labels: {severity: warning, code: E2D-W52}
        annotations:
          summary: "The leader of {{ $labels.job }} changes often."
          description: >-
            Run e2d status on each node of {{ $labels.job }}, and look for a slow disk or link.
          manual: runbook/E2D-W52
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W52.html{{ end }}'
      - alert: E2dHookFailing
        expr: increase(e2d_hook_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning, code: E2D-W48}
        annotations:
          summary: "Hook {{ $labels.hook }} on {{ $labels.instance }} does not take its events."
          description: >-
            Run e2d status on {{ $labels.instance }}. It has the hook's last error.
          manual: runbook/E2D-W48
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W48.html{{ end }}'
      - alert: E2dRestored
        expr: >-
          max by (job, namespace) (e2d_cluster_restored_generation or e2d_cluster_generation)
          > min by (job, namespace) (
          min_over_time(e2d_cluster_restored_generation[6h])
          or min_over_time(e2d_cluster_generation[6h]))
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} was restored, and may have lost writes."
          description: >-
            Run e2d status --full on a node of {{ $labels.job }}. Find out which writes were lost, and
            check the applications.
          manual: disasters/restoring
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/disasters/restoring.html{{ end }}'
      - alert: E2dSnapshotsFailing
        expr: >-
          sum by (job, namespace) (increase(e2d_snapshot_failures_total[15m])) > 0
          unless sum by (job, namespace) (increase(e2d_snapshots_total[15m])) > 0
        for: 15m
        labels: {severity: warning, code: E2D-W38}
        annotations:
          summary: "No node of {{ $labels.job }} can take a snapshot."
          description: >-
            Run e2d status on a node of {{ $labels.job }}. It has the last error.
          manual: runbook/E2D-W38
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W38.html{{ end }}'
      - alert: E2dSnapshotOld
        expr: time() - max by (job, namespace) (e2d_snapshot_last_success_timestamp_seconds) > 25 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has had no snapshot for more than a day."
          description: >-
            Run e2d status --full on a node of {{ $labels.job }}. It says why there is no newer snapshot.
          manual: runbook/E2D-W38
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W38.html{{ end }}'
      - alert: E2dClientsRefused
        # The warning outlasts the refusals by five minutes.
        expr: e2d_warning_code{code="E2D-W64"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Clients cannot connect to etcd on {{ $labels.instance }} because of a certificate."
          description: >-
            Run e2d status on {{ $labels.instance }}, and then e2d explain E2D-W64.
          manual: runbook/E2D-W64
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W64.html{{ end }}'
      - alert: E2dBackupLagging
        expr: min by (job, namespace) (e2d_backup_lag_seconds) > 120
        for: 5m
        labels: {severity: warning, code: E2D-W38}
        annotations:
          summary: "The change log of {{ $labels.job }} is {{ $value | humanizeDuration }} behind."
          description: >-
            Run e2d status on a node of {{ $labels.job }}, and then e2d explain E2D-W38.
          manual: runbook/E2D-W38
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W38.html{{ end }}'
      - alert: E2dCopyLagging
        # The warning allows for snapshot.copy.interval, and for a copy that has no lag yet.
        expr: max by (job, namespace) (e2d_warning_code{code="E2D-W62"}) > 0
        for: 10m
        labels: {severity: warning, code: E2D-W62}
        annotations:
          summary: "The copy of the backups of {{ $labels.job }} fails or is late."
          description: >-
            Run e2d status on a node of {{ $labels.job }}, and then e2d explain E2D-W62.
          manual: runbook/E2D-W62
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W62.html{{ end }}'
      - alert: E2dBackupUnusable
        expr: >-
          max by (job, namespace) (e2d_warning_code{code="E2D-W38"}) == 1
          unless count by (job, namespace) (e2d_restore_estimate_seconds or e2d_backups_current)
        for: 10m
        labels: {severity: warning, code: E2D-W38}
        annotations:
          summary: "{{ $labels.job }} would not be restored after a total loss."
          description: >-
            Run e2d status on a node of {{ $labels.job }}, and then e2d explain E2D-W38.
          manual: runbook/E2D-W38
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W38.html{{ end }}'
      - alert: E2dBackupsVanished
        expr: max by (job, namespace) (e2d_warning_code{code="E2D-W58"}) > 0
        for: 1m
        labels: {severity: warning, code: E2D-W58}
        annotations:
          summary: "Backups of {{ $labels.job }} have vanished from the store."
          description: >-
            Run e2d status on a node of {{ $labels.job }}, and then e2d explain E2D-W58.
          manual: runbook/E2D-W58
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W58.html{{ end }}'
      - alert: E2dStoreNotTidied
        # That is no news while all backups fail.
        expr: >-
          max by (job, namespace, code) (e2d_warning_code{code=~"E2D-W39|E2D-W61"}) > 0
          unless on (job, namespace) e2d:fault{code="E2D-W90"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Old backups of {{ $labels.job }} are not removed, or its change log has gaps."
          description: >-
            Run e2d status on a node of {{ $labels.job }}, and then e2d explain {{ $labels.code }}.
          manual: runbook/{{ $labels.code }}
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/{{ $labels.code }}.html{{ end }}'
      - alert: E2dBackupsAtRisk
        # Only backup agents have this metric. They may also have vanished from service discovery.
        expr: >-
          max by (job, namespace) (e2d_backups_current) == 0
          or group by (job, namespace) (max_over_time(e2d_backups_current[1h]))
            unless on (job, namespace) (e2d_backups_current or up)
        for: 10m
        labels: {severity: warning, code: E2D-W38}
        annotations:
          summary: "No agent of {{ $labels.job }} finds its backups current: run e2d status."
          description: >-
            Run e2d status on an agent of {{ $labels.job }}. It names the cause.
          manual: disasters/agent-at-risk
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/disasters/agent-at-risk.html{{ end }}'
      - alert: E2dAgentFailing
        expr: e2d_backups_current == 0 and on (job, namespace) e2d_backups_current == 1
        for: 10m
        labels: {severity: warning, code: E2D-W38}
        annotations:
          summary: "The agent on {{ $labels.instance }} fails, and others go on: run e2d status there."
          description: >-
            Run e2d status on {{ $labels.instance }}. It names the cause.
          manual: disasters/agent-at-risk
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/disasters/agent-at-risk.html{{ end }}'
      - alert: E2dRestoreSlow
        # Set this to the time for which your service may be down. The estimate includes
        # e2d's own waits: the longest for locks, and about 40 seconds for a single voter.
        # New machines at other addresses wait as long, on top of the estimate.
        # It falls with each hourly snapshot, so its peak counts.
        expr: max by (job, namespace) (max_over_time(e2d_restore_estimate_seconds[70m])) > 900
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "A restore of {{ $labels.job }} would take {{ $value | humanizeDuration }}."
          description: >-
            Run e2d status --full on a node of {{ $labels.job }}. It shows the estimate, and the age of the
            last snapshot.
          manual: guide/backups/continuous-backup
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/guide/backups/continuous-backup.html{{ end }}'
      - alert: E2dDrillFailed
        expr: max by (job, namespace) (e2d_drill_failed) == 1
        labels: {severity: warning, code: E2D-W40}
        annotations:
          summary: "A backup of {{ $labels.job }} failed its test restore."
          description: >-
            Run e2d status on a node of {{ $labels.job }}, and then e2d explain E2D-W40.
          manual: runbook/E2D-W40
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W40.html{{ end }}'
      - alert: E2dDrillOverdue
        expr: time() - max by (job, namespace) (e2d_drill_last_success_timestamp_seconds) > 2 * 86400
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "No backup of {{ $labels.job }} has passed a test restore in the last two days."
          description: >-
            Run e2d status --full on a node of {{ $labels.job }}. It says whether drills fail or are
            skipped.
          manual: runbook/E2D-W40
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W40.html{{ end }}'
      - alert: E2dPaused
        # The cluster's time is counted, since "for" would begin again after a missed scrape, or
        # if the pause moves. The alert has no instance if no paused node is scraped.
        expr: >-
          (
            last_over_time(e2d_paused[10m]) == 1
            or on (job, namespace) group by (job, namespace) (e2d_paused_nodes > 0)
          )
          and on (job, namespace) count_over_time(
            group by (job, namespace) (e2d_paused == 1 or e2d_paused_nodes > 0)[7h:5m]
          ) > 6 * 12
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has been paused for six hours, so it is not repaired."
          description: >-
            Run e2d status on a node of {{ $labels.job }}. If the work that needed the pause is done,
            run e2d resume on each node that it lists as paused.
          manual: runbook/E2D-W07
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W07.html{{ end }}'
      - alert: E2dSeedUnmet
        expr: >-
          max by (job, namespace) (e2d_gossip_unmet_seeds) > 0
          unless on (job, namespace) e2d_paused == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A configured peer of {{ $labels.job }} does not answer gossip."
          description: >-
            Run e2d gossip members on a node of {{ $labels.job }}, and compare the list with the
            configured peers.
          manual: guide/maintenance/gossip-ring
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/guide/maintenance/gossip-ring.html{{ end }}'
      - alert: E2dGossipKeysDiffer
        expr: rate(e2d_gossip_packets_dropped_total{reason="sealed"}[10m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} receives gossip that it cannot decrypt: a node has other keys."
          description: >-
            Run e2d gossip members on {{ $labels.instance }} to see which node is missing.
          manual: guide/maintenance/gossip-ring
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/guide/maintenance/gossip-ring.html{{ end }}'
      - alert: E2dCertificateEndsSoon
        # Lower this if certs.lifetime is less than 60 days.
        expr: e2d_certificate_expiry_timestamp_seconds - time() < 20 * 86400
        for: 15m
        labels: {severity: warning, code: E2D-W42}
        annotations:
          summary: "The {{ $labels.kind }} certificate of {{ $labels.instance }} expires soon."
          description: >-
            Run e2d status --full on {{ $labels.instance }}. It says which certificate expires, and when.
          manual: runbook/E2D-W42
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W42.html{{ end }}'
      - alert: E2dDiscoveryFails
        expr: e2d_discovery_failing == 1
        for: 10m
        labels: {severity: warning, code: E2D-W41}
        annotations:
          summary: "{{ $labels.instance }} cannot query discovery; a new node could not either."
          description: >-
            Run e2d status on {{ $labels.instance }}. It has the last error.
          manual: runbook/E2D-W41
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/E2D-W41.html{{ end }}'
  # The nodes judge, and these rules forward what they find. A rule above that has the label
  # "code" takes the place of that code's E2dUnhealthy while it fires.
  - name: e2d-faults
    rules:
      - record: e2d:fault
        # What any node has reported in the last minute. An agent that fails cannot know that
        # another one goes on, in which case the backups have not stopped (E2D-W90).
        # An outage causes many faults, so they count only once it is over. Nor do the waits
        # of other nodes count while a member is down (E2D-W85).
        expr: >-
          group by (job, namespace, code, urgency, member) (e2d_fault or max_over_time(e2d_fault[1m]))
          unless on (job, namespace) ALERTS{alertname=~"E2dNoQuorum|E2dTwoClusters", alertstate="firing"}
          unless on (job, namespace, code) (
            max_over_time(e2d_fault{code=~"E2D-W19|E2D-W20|E2D-W26"}[2m])
            and on (job, namespace) max_over_time(e2d_fault{code="E2D-W85"}[2m])
          )
          unless on (job, namespace, code) label_replace(e2d_backups_current == 1, "code", "E2D-W90", "", "")
      - alert: E2dUnhealthy
        # Minutes are counted, since "for" would begin again after each gap, such as a restart.
        # A rule above decides about its own code, unless short recoveries keep it from firing.
        # For E2D-W05 that is E2dNoQuorum.
        expr: >-
          group by (job, namespace, code) (
            count_over_time(e2d:fault{urgency="critical", code!="E2D-W05"}[7m:1m]) >= 5
            or count_over_time(e2d:fault{urgency="critical-after-1h"}[70m:1m]) >= 60
          )
          unless on (job, namespace, code) (
            max_over_time(ALERTS{alertname!="E2dUnhealthy", alertstate="firing"}[15m])
            or max_over_time(ALERTS{alertname!="E2dUnhealthy"}[15m])
              unless on (job, namespace, code) count_over_time(e2d:fault[25m:1m]) >= 20
          )
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} is not healthy: {{ $labels.code }}."
          description: >-
            Run e2d status on a node of {{ $labels.job }}, and then e2d explain {{ $labels.code }}.
          manual: runbook/{{ $labels.code }}
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/{{ $labels.code }}.html{{ end }}'
      - alert: E2dUnhealthy
        # A code that stood in ten of the last 15 minutes. If only several codes together did,
        # it is the recent ones. No alert begins once the cluster is healthy again.
        # Each member that is down is counted apart, so reboots in turn raise nothing.
        # E2D-W90 never comes alone, and includes E2D-W39. E2dBackupsAtRisk includes E2D-W49.
        expr: >-
          group by (job, namespace, code) (
            count_over_time(e2d:fault{code!="E2D-W90"}[15m:1m]) >= 10
            or max_over_time(e2d:fault{code!="E2D-W90"}[5m])
              and on (job, namespace, member)
                count_over_time(group by (job, namespace, member) (e2d:fault)[15m:1m]) >= 10
              unless on (job, namespace) count_over_time(e2d:fault[15m:1m]) >= 10
          )
          and on (job, namespace) (e2d:fault or ALERTS{alertname="E2dUnhealthy", alertstate="firing"})
          unless on (job, namespace, code) (
            max_over_time(ALERTS{alertname!="E2dUnhealthy", alertstate="firing"}[10m])
            or max_over_time(ALERTS{severity="critical", alertstate="firing"}[10m])
            or label_replace(
              max_over_time(ALERTS{alertname="E2dBackupsAtRisk", alertstate="firing"}[10m]),
              "code", "E2D-W49", "", ""
            )
            or label_replace(e2d:fault{code="E2D-W90"}, "code", "E2D-W39", "", "")
          )
        for: 90s
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.job }} is not healthy: {{ $labels.code }}.
            {{- range printf "e2d:fault{job=%q,namespace=%q,code=%q,member!=''}" $labels.job $labels.namespace $labels.code | query }}
            {{ .Labels.member }} does not answer.{{ end }}
          description: >-
            Run e2d status on a node of {{ $labels.job }}, and then e2d explain {{ $labels.code }}.
          manual: runbook/{{ $labels.code }}
          runbook_url: '{{ with query "e2d:manual" }}{{ first . | label "url" }}/runbook/{{ $labels.code }}.html{{ end }}'
