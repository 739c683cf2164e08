#!/bin/sh
# Installs or upgrades e2d, and starts nothing: see docs/guide/setup/installing.rst.
#
# Nothing runs before the last line, so a script that was cut off in a pipe does nothing.

USAGE="usage: install.sh [--agent] [--prefix DIR] FILE|DIRECTORY|URL"
SYSTEM_PREFIX=/opt/e2d
UNITS=/usr/lib/systemd/system
CONFIGURATION=/etc/e2d/e2d.yaml
SOCKET=/run/e2d/e2d.sock
# A release's files have at most 140 MB.
DOWNLOAD_MB=200
DOWNLOAD_SECONDS=1800
SILENCE_SECONDS=30
# For the files outside of the prefix, and the package manager's database.
SPARE_MB=16

help() {
    printf '%s\n' "$USAGE" "
Installs or upgrades e2d from a deb, an rpm or a tarball with SHA256SUMS beside it.
From a directory or a base URL, it takes the file that fits this machine.

  --agent       install the backup agent, for an etcd that something else runs
  --prefix DIR  install only DIR/bin/e2d and what it needs; this needs no root"
}

say() { printf 'e2d: %s\n' "$*"; }

fail() {
    say "$@" >&2
    exit 1
}

wrong_usage() {
    say "$1; $USAGE" >&2
    exit 2
}

has() { command -v "$1" >/dev/null; }
exists() { [ -e "$1" ] || [ -L "$1" ]; }

# The end of the first line of a program's error, such as "Permission denied".
reason() { printf '%s\n' "$1" | sed '/^$/d; s/.*: //; q'; }

quoted() {
    case $1 in
        *[!A-Za-z0-9/._+-]*) printf "'%s'" "$(printf %s "$1" | sed "s/'/'\\\\''/g")" ;;
        *) printf %s "$1" ;;
    esac
}

absolute() {
    case $1 in
        /*) printf %s "$1" ;;
        \~ | \~/*) printf %s "$HOME${1#?}" ;;
        *) printf %s "$PWD/${1#./}" ;;
    esac
}

# -- What to install ----------------------------------------------------------------------

parse_arguments() {
    while [ $# -gt 0 ]; do
        case $1 in
            -h | --help) help; exit 0 ;;
            --agent) kind='e2d-agent' ;;
            --prefix) set_prefix "${2:-}"; shift ;;
            --prefix=*) set_prefix "${1#*=}" ;;
            -*) wrong_usage "unknown option $1" ;;
            *) [ -z "$source" ] || wrong_usage "name only one file or URL"; source=$1 ;;
        esac
        shift
    done
    [ -n "$source" ] || wrong_usage "name a file or a URL"
}

set_prefix() {
    case $1 in "" | -*) wrong_usage "--prefix needs a directory" ;; esac
    prefix=$(absolute "$1") scope=prefix
    [ "$prefix" = / ] || prefix=${prefix%/}
}

check_machine() {
    [ "$(uname -s)" = Linux ] || fail "e2d runs only on Linux, and this is $(uname -s)"
    machine=$(uname -m) pip="install e2d with pip instead"
    if [ "$(getconf LONG_BIT 2>/dev/null)" = 32 ]; then machine="32-bit $machine"; fi
    case $machine in
        x86_64) arch=amd64 ;;
        aarch64) arch=arm64 ;;
        *) fail "there are builds for x86_64 and aarch64, but not for $machine; $pip" ;;
    esac
    # Without both programs, the trial run of the unpacked e2d decides.
    libc=$(getconf GNU_LIBC_VERSION 2>/dev/null || ldd --version 2>&1 | sed q)
    case $libc in
        *musl*) fail "e2d needs glibc 2.28 or newer, and this system has musl; $pip" ;;
        *" 2."[0-9] | *" 2.1"[0-9] | *" 2.2"[0-7])
            fail "e2d needs glibc 2.28 or newer, and this system has ${libc##* }; $pip" ;;
    esac
}

require() {
    for program; do has "$program" || fail "$program is missing; install it first"; done
}

# Sets base to the directory or URL of SHA256SUMS, and name if the source is a file.
locate_source() {
    case $source in
        http://* | https://*) has curl || has wget || fail "a URL needs curl or wget" ;;
        *://*) fail "$source is not supported; use https, http or a path" ;;
        *) [ -e "$source" ] || fail "$source does not exist"; source=$(absolute "$source") ;;
    esac
    case $source in
        *.deb | *.rpm | *.tar.gz) base=${source%/*} name=${source##*/} ;;
        /*) [ -d "$source" ] || fail "$source is not a deb, an rpm or a tar.gz"
            base=${source%/} ;;
        *) base=${source%/} ;;
    esac
}

is_remote() { case $base in http*) ;; *) return 1 ;; esac; }

has_deb() {
    dpkg-query -Wf '${db:Status-Status}\n' "$1" 2>/dev/null \
        | grep -qvx -e not-installed -e config-files
}

# A query would create a database on a system that merely has the program.
has_rpm() {
    [ -d "$(rpm -E '%{_dbpath}' 2>/dev/null)" ] && rpm -q "$1" >/dev/null 2>&1
}

has_tarball() {
    [ "$(readlink /usr/bin/e2d)" = $SYSTEM_PREFIX/bin/e2d ] && [ -f "$UNITS/$1.service" ]
}

# Sets old_kind and old_format, if e2d is installed on the system.
find_installed() {
    for old_format in deb rpm tarball; do
        for old_kind in e2d e2d-agent; do
            if "has_$old_format" $old_kind; then return; fi
        done
    done
    old_kind='' old_format=''
}

read_name() {
    case $name in
        e2d-[0-9]*-linux-*.tar.gz) format=tarball ;;
        e2d-agent_*.deb | e2d-agent-[0-9]*.rpm) format=${name##*.} kind=e2d-agent ;;
        e2d_*.deb | e2d-[0-9]*.rpm)
            [ -z "$kind" ] || fail "$name is not the agent; name the file of e2d-agent"
            format=${name##*.} kind=e2d ;;
        *) fail "$name is not the name of a file of e2d's releases" ;;
    esac
    case $name in
        *-"$arch".tar.gz | *_"$arch".deb | *."$machine".rpm) ;;
        *) fail "$name is not for this machine; take the file for $arch ($machine)" ;;
    esac
}

decide_for_prefix() {
    [ "${format:=tarball}" = tarball ] || fail "--prefix needs the tarball, not $name"
    if [ "$(readlink -f "$prefix")" = "$(readlink -f $SYSTEM_PREFIX)" ]; then
        find_installed
        [ -z "$old_kind" ] || fail "$prefix is for the system's $old_kind; leave out --prefix"
    fi
    if [ -L "$prefix/current" ]; then old_kind=e2d; fi
}

decide_for_system() {
    [ "$(id -u)" = 0 ] || fail "run this as root, or add --prefix ~/.local"
    find_installed
    if [ -n "$old_kind" ]; then
        [ "${kind:=$old_kind}" = "$old_kind" ] \
            || fail "$old_kind is installed, and $kind would stop it; remove $old_kind first"
        [ "${format:=$old_format}" = "$old_format" ] || fail "$old_kind was installed from" \
            "the $old_format; upgrade it with the $old_format, or remove it first"
    elif [ "$kind" = e2d-agent ] && systemctl is-active --quiet e2d 2>/dev/null; then
        fail "e2d.service runs a member here, which takes its own backups; leave out --agent"
    elif [ "$(readlink /usr/bin/e2d)" != $SYSTEM_PREFIX/bin/e2d ]; then
        refuse_existing /usr/bin/e2d $UNITS/e2d.service $UNITS/e2d-agent.service
    fi
    check_system
}

check_system() {
    has systemd-sysusers || id e2d >/dev/null 2>&1 || require useradd
    # The package's own script would notice these too late.
    [ -f "$prefix/releases/.e2d" ] \
        || refuse_existing "$prefix/releases" "$prefix/current" "$prefix/bin/e2d"
    if [ -d "$prefix" ] && ! stat -Lc %u:%a "$prefix" | grep -q '^0:.*5$'; then
        fail "$prefix must belong to root, and be readable by all; use chown and chmod 755"
    fi
    for directory in /usr/bin /etc /var/lib; do
        need_space $directory $SPARE_MB
        probe=$(mktemp $directory/.e2d.XXXXXX 2>&1) \
            || fail "cannot write to $directory: $(reason "$probe"); use --prefix"
        rm "$probe"
    done
}

refuse_existing() {
    for path; do
        if exists "$path"; then fail "$path was not made by this installer; move it away"; fi
    done
}

# Prints the files of a format that SHA256SUMS lists for this machine.
candidates() {
    version='[0-9][A-Za-z0-9.+~_-]*'
    case $1 in
        deb) pattern="${kind}_${version}_$arch\.deb" ;;
        rpm) pattern="$kind-$version\.$machine\.rpm" ;;
        tarball) pattern="e2d-$version-linux-$arch\.tar\.gz" ;;
    esac
    printf '%s\n' "$sums" | sed -n "s/^[^ ]* \($pattern\)$/\1/p" | while read -r listed; do
        if is_remote || [ -f "$base/$listed" ]; then echo "$listed"; fi
    done
}

choose_file() {
    if [ -z "$format" ]; then
        format=tarball
        if has_deb libc6; then format=deb; elif has_rpm glibc; then format=rpm; fi
        [ -n "$(candidates $format)" ] || format=tarball
    fi
    # shellcheck disable=SC2046 # these names have no spaces
    set -- $(candidates "$format")
    [ $# -gt 0 ] || fail "$base has no $format of $kind for $arch that its SHA256SUMS lists"
    [ $# = 1 ] || fail "$base has several versions; name one file, such as $base/$1"
    name=$1
}

# -- The working directory, which is also the lock ---------------------------------------

begin_work() {
    existing=$prefix
    until exists "$existing"; do existing=$(dirname "$existing"); done
    advice="fix that, or choose another --prefix"
    error=$(mkdir -p "$prefix" 2>&1 && ls "$prefix" 2>&1 >/dev/null) \
        || fail "cannot write to $prefix: $(reason "$error"); $advice"
    wanted=$prefix/.e2d-install
    busy="another install.sh is working in $prefix; wait for it"
    # With flock, the directory of a run that was killed can be told from one in use.
    exec 9<"$prefix"
    if flock -n 9 2>/dev/null; then
        rm -rf "$wanted" 2>/dev/null || :
    elif [ $? = 1 ]; then
        existing=''
        fail "$busy"
    fi
    if ! error=$(mkdir -m 0700 "$wanted" 2>&1); then
        if exists "$wanted"; then fail "$busy, or remove $wanted if none runs"; fi
        fail "cannot write to $prefix: $(reason "$error"); $advice"
    fi
    work=$wanted
    need_space "$prefix" 1
    error=$({ mkdir "$work/unpacked" && echo '#!/bin/sh' >"$work/probe"; } 2>&1) \
        || fail "cannot write to $prefix: $(reason "$error"); $advice"
    { chmod +x "$work/probe" && "$work/probe"; } 2>/dev/null \
        || fail "programs cannot run in $prefix; mount it without noexec, or use another --prefix"
}

clean_up() {
    trap '' HUP INT TERM
    if [ -n "$child" ]; then { kill "$child" && wait "$child"; } 2>/dev/null || :; fi
    if [ -n "$work" ]; then rm -rf "$work"; fi
    while [ -n "$existing" ] && [ "$prefix" != "$existing" ]; do
        rmdir "$prefix" 2>/dev/null || :
        prefix=$(dirname "$prefix")
    done
}

interrupted() {
    say "interrupted; nothing was changed" >&8
    exit "$1"
}

# An installation that is stopped halfway is worse than a finished one.
ignore_signals() { trap '' HUP INT TERM; }

# Asks first, because a disk that is full even for a moment stops an etcd on it.
need_space() {
    # shellcheck disable=SC2046 # three numbers
    set -- "$1" "$2" $(stat -fc '%a %S %b' "$1" 2>/dev/null)
    [ "${5:-0}" != 0 ] || return 0
    free_mb=$(($3 * $4 / 1000000))
    [ $free_mb -ge "$2" ] \
        || fail "not enough space in $1: $2 MB are needed, and $free_mb MB are free"
}

# Files take whole blocks, and each directory exists twice for a while.
need_space_to_unpack() { need_space "$prefix" $(($1 * 11 / 10000000 + SPARE_MB)); }

# -- Fetching -----------------------------------------------------------------------------

# Sets file to a local path for the name $1, which may have $2 MB.
fetch() {
    if is_remote; then
        file=$work/$1
        download "$base/$1" "$2"
    else
        file=$base/$1
        [ -f "$file" ] || fail "$file is missing; download it from the same release"
        [ -r "$file" ] || fail "$file is not readable; change its mode"
    fi
}

download() {
    need_space "$prefix" "$2"
    (
        trap '' XFSZ
        # The unit is 512 bytes, or 1024 in bash. It fails if the limit is lower already.
        ulimit -f $(($2 * 2048)) || :
        if has curl; then
            exec curl -fsSLg --proto-redir "=https,${1%%:*}" --max-time $DOWNLOAD_SECONDS \
                --connect-timeout $SILENCE_SECONDS --speed-time $SILENCE_SECONDS -o "$file" "$1"
        fi
        set -- -O "$file" "$1"
        # The wget of Debian's BusyBox, which has no --version, crashes with -T.
        if wget --version >/dev/null 2>&1; then set -- -t 1 -T $SILENCE_SECONDS "$@"; fi
        exec timeout $DOWNLOAD_SECONDS wget "$@"
    ) 2>"$work/error" 9<&- &
    # A trap interrupts wait, but not a command in the foreground.
    child=$! code=0
    wait $child 2>/dev/null || code=$?
    child=''
    [ $code != 0 ] || return 0
    if [ -f "$file" ] && [ "$(wc -c <"$file")" -ge $(($2 * 1048576)) ]; then
        fail "$1 is larger than $2 MB, so it is not e2d's; check the URL"
    fi
    error=$(grep -E '^(curl|wget):|ERROR|error|failed|closed' "$work/error" | sed 's/[. ]*$//; q')
    fail "cannot download $1: ${error:-the transfer did not finish}; check the URL, and try again"
}

read_sums() {
    fetch SHA256SUMS 1
    sums=$(tr -d '\r\000' <"$file" | sed -n 's|^\([0-9a-f]\{64\}\) [ *]\(\./\)*|\1 |p')
}

fetch_and_verify() {
    printf '%s\n' "$sums" | cut -c 66- | grep -qxF "$name" \
        || fail "$base/SHA256SUMS has no sum for $name; take both from the same release"
    if is_remote; then say "downloading $name"; fi
    fetch "$name" $DOWNLOAD_MB
    printf '%s\n' "$sums" | grep -qxF "$(sha256sum <"$file" | cut -c -64) $name" \
        || fail "$base/$name does not match its sum in SHA256SUMS; download both again"
}

# -- Installing ---------------------------------------------------------------------------

install_deb() {
    require apt-get dpkg-deb
    size_kb=$(dpkg-deb -f "$file" Installed-Size 2>/dev/null) || fail "$name is not a deb"
    need_space_to_unpack $((${size_kb:-0} * 1024))
    # needrestart would restart other services.
    export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
    run_package_manager --simulate apt-get install -qy --reinstall --no-remove \
        --no-install-recommends -o APT::Sandbox::User=root -o DPkg::Lock::Timeout=120 \
        -o DPkg::Use-Pty=0 -o DPkg::Options::=--force-confold
}

install_rpm() {
    require rpm
    size_bytes=$(rpm -qp --qf '%{SIZE}' "$file" 2>/dev/null) || fail "$name is not an rpm"
    need_space_to_unpack "$size_bytes"
    # Another build of the same version has other files at the same paths.
    run_package_manager --test rpm --upgrade ${old_kind:+--replacepkgs --replacefiles}
}

# Runs a command on the file, first with the option $1, with which it changes nothing.
run_package_manager() {
    trial=$1
    shift
    error=$("$@" "$trial" "$file" 2>&1 >/dev/null) \
        || fail "$1 refuses $name: $(printf %s "$error" | sed 3q | tr -s '\n\t ' ' ')"
    say "installing $name with $1"
    ignore_signals
    # apt and rpm handle Ctrl-C even if it is ignored, so they must not get it.
    if ! output=$($(command -v setsid) "$@" "$file" 2>&1 9<&-) \
        || printf %s "$output" | grep -q '(e2d-[^)]*) scriptlet failed'
    then
        printf '%s\n' "$output" >&2
        fail "$1 could not install $name; fix what it reports above, and run this again"
    fi
    printf '%s\n' "$output" | grep -E '^(e2d:|e2d .*taken over|the installed|warning:)' || :
    # The package's script may not have run at all.
    [ "$(cat "$prefix/package/BUILD")" = "$(cat "$prefix/current/BUILD" 2>/dev/null)" ] \
        || fail "$name is unpacked but not in use; fix the error above, and run this again"
}

install_tarball() {
    require tar gzip
    # A gzip file ends with its unpacked size: see ISIZE in RFC 1952.
    need_space_to_unpack $(($(tail -c 4 "$file" | od -An -tu4) + 0))
    error=$(cd "$work/unpacked" && tar -xzof - --no-same-permissions <"$file" 2>&1) \
        || fail "cannot unpack $name in $prefix: $(reason "$error")"
    folder=$work/unpacked/${name%.tar.gz}
    [ -f "$folder/libexec/activate" ] || fail "$name does not hold a release of e2d"
    error=$("$folder/bin/e2d" --version 2>&1) || fail "$name does not run here" \
        "($(reason "$error")); it needs $machine with glibc 2.28 or newer"
    ignore_signals
    "$folder/libexec/activate" "$prefix"
    if [ $scope = system ]; then install_service; fi
}

# Gives the system what a package would.
install_service() {
    current=$prefix/current
    error=$(add_service_files 2>&1) \
        || fail "$name is unpacked, but not set up: $error; fix that, and run this again"
    add_manuals 2>/dev/null || say "not all man pages could be linked into /usr/local/share"
    "$current/libexec/setup" installed "$kind" 9<&-
    # The daemon needed its old release until now.
    "$current/libexec/activate" "$prefix"
}

add_link() { exists "$2" || { mkdir -p "${2%/*}" && ln -s "$1" "$2"; }; }
add_file() { exists "$2" || replace_file "$1" "$2"; }

replace_file() {
    install -Dm 0644 "$current/share/e2d/$1" "$2.e2d-new" && mv -f "$2.e2d-new" "$2"
}

add_service_files() {
    add_link "$prefix/bin/e2d" /usr/bin/e2d || return
    for program in own-keys setup start start-agent stop-etcd; do
        add_link "$current/libexec/$program" /usr/libexec/e2d/$program || return
    done
    if [ "$kind" = e2d ]; then
        add_file needrestart.conf /etc/needrestart/conf.d/e2d.conf || return
    fi
    # These are copies, because systemd reads them before it mounts /opt.
    for unit in e2d-copy.service e2d-copy.timer; do
        [ ! -f "$current/share/e2d/$unit" ] || replace_file $unit "$UNITS/$unit" || return
    done
    replace_file "$kind.service" "$UNITS/$kind.service" \
        && replace_file e2d.sysusers /usr/lib/sysusers.d/e2d.conf \
        && add_file "$kind.yaml" $CONFIGURATION
}

add_manuals() (
    add_link "$current/share/e2d" /usr/share/e2d || exit
    add_link "$current/share/doc/e2d" "/usr/share/doc/$kind" || exit
    cd "$current/share" || exit
    for page in man/*/* bash-completion/*/* zsh/*/* fish/*/*; do
        add_link "$current/share/$page" "/usr/local/share/$page" || exit
    done
)

# -- The next commands --------------------------------------------------------------------

show() { printf '    %s\n' "$@"; }

advise_for_prefix() {
    if [ -n "$old_kind" ]; then
        say "$installed. Restart a running agent. Switch a running daemon to this build," \
            "with its -c FILE if it has one; etcd keeps running:"
        show "$e2d reexec"
    elif [ "$kind" = e2d ]; then
        say "$installed, and not started. To run one node, with its data in ./data:"
        show "$e2d run"
    else
        say "$installed, and not started. Configure the agent with your store, and run it:"
        show "$e2d init --agent --store s3://BUCKET/PATH/" "$e2d run -c node/e2d.yaml"
    fi
}

advise_for_system() {
    sudo=${SUDO_USER:+sudo }
    if [ -S $SOCKET ] || systemctl is-active --quiet "$kind" 2>/dev/null; then
        say "$installed. Check this node before you upgrade the next:"
        show "$sudo$e2d status"
        return
    fi
    start="systemctl enable --now --no-block $kind"
    has systemctl || start="runuser -u e2d -- $e2d run -c $CONFIGURATION"
    init="$e2d init --peers A,B,C"
    [ "$kind" = e2d ] || init="$sudo$e2d init --agent"
    say "$installed, and not started. Run this once for the whole cluster; it writes" \
        "a secure configuration, and prints the next steps:"
    show "$init --store s3://BUCKET/PATH/"
    say "To write the configuration yourself instead:"
    show "$sudo\${EDITOR:-vi} $CONFIGURATION" "$sudo$e2d config check -c $CONFIGURATION" \
        "$sudo$start"
}

advise() {
    installed="e2d $(cat "$prefix/current/BUILD") is installed in $prefix"
    e2d=$(quoted "$prefix/bin/e2d")
    if found=$(command -v e2d); then
        if [ "$(readlink -f "$found")" = "$(readlink -f "$prefix/bin/e2d")" ]; then
            e2d=e2d
        else
            say "the e2d on your PATH is another one: $found"
        fi
    fi
    "advise_for_$scope"
}

main() {
    set -eu
    umask 022
    unset CDPATH GZIP TAR_OPTIONS
    export LC_ALL=C
    scope=system prefix=$SYSTEM_PREFIX source='' name='' kind='' format='' old_kind=''
    existing='' work='' child=''
    # A trap may run while the standard error is redirected.
    exec 8>&2
    trap clean_up EXIT
    trap 'interrupted 129' HUP
    trap 'interrupted 130' INT
    trap 'interrupted 143' TERM
    trap 'exit 141' PIPE

    parse_arguments "$@"
    # su without a dash keeps the user's PATH.
    if [ $scope = system ]; then PATH=$PATH:/usr/sbin:/sbin; fi
    require sed grep sha256sum
    check_machine
    locate_source
    if [ -n "$name" ]; then read_name; fi
    "decide_for_$scope"
    kind=${kind:-e2d}
    begin_work
    read_sums
    [ -n "$name" ] || choose_file
    fetch_and_verify
    "install_$format"
    advise
}

{ main "$@" </dev/null; }
