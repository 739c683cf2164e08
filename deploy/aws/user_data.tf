# What an instance boots from. It holds no secret, and any change starts a refresh.

locals {
  defaults = {
    apiVersion          = "e2d.crit.sh/v1beta1"
    kind                = "Configuration"
    dataDir             = "/var/lib/e2d"
    requiredClusterSize = local.size
    cluster             = { name = var.name }
    caCert              = "/etc/e2d/pki/ca.crt"
    caKey               = "/etc/e2d/pki/ca.key"
    certs               = { clientCommonName = "e2d" }
    discovery           = { type = "aws/autoscaling-group", matches = { name = local.name } }
    recovery            = { mode = "survivor" }
    snapshot            = { file = local.store, encryption = true }
  }
  # The settings add to these lists.
  lists = {
    certs    = { altNames = flatten([aws_lb.etcd.dns_name, try(var.settings.certs.altNames, [])]) }
    snapshot = { keyFiles = flatten(["/etc/e2d/escrow.pub", try(var.settings.snapshot.keyFiles, [])]) }
  }
  configuration = {
    for key, value in merge(local.defaults, var.settings) :
    key => try(merge(local.defaults[key], value, try(local.lists[key], {})), value)
  }

  refused_settings = setintersection(
    flatten([for key, value in var.settings : [key, formatlist("%s.%s", key, try(keys(value), []))]]),
    [
      "api.addr", "apiVersion", "caCert", "caKey", "clientAddr", "cluster.name", "dataDir",
      "discovery.matches", "discovery.type", "gossipAddr", "kind", "overrideName", "peerAddr",
      "requiredClusterSize", "snapshot.encryption", "snapshot.file",
    ],
  )

  environment = {
    AWS_REGION = local.region
    # Version 1 of the aws command reads only this one.
    AWS_DEFAULT_REGION = local.region
    GROUP              = local.name
    BUCKET             = aws_s3_object.package.bucket
    PACKAGE_KEY        = aws_s3_object.package.key
    PACKAGE_VERSION    = aws_s3_object.package.version_id
    PACKAGE_SHA256     = local.package_sha256
    PKI_PARAMETERS     = local.pki_parameters
  }

  scripts = [for name in ["boot", "health", "lifecycle", "login"] : {
    path        = "/usr/local/sbin/e2d-${name}"
    content     = file("${path.module}/files/${name}")
    permissions = "0755"
  }]
  units = [for name in fileset("${path.module}/files", "*.{service,socket}") : {
    path    = "/etc/systemd/system/e2d-${name}"
    content = file("${path.module}/files/${name}")
  }]
  cloud_config = {
    write_files = concat(local.scripts, local.units, [
      { path = "/etc/e2d-aws.conf", content = join("", [for key, value in local.environment : "${key}=${value}\n"]) },
      { path = "/etc/e2d/e2d.yaml", content = yamlencode(local.configuration) },
      { path = "/etc/e2d/escrow.pub", content = data.tls_public_key.escrow.public_key_pem },
    ])
    runcmd = [["/usr/local/sbin/e2d-boot"]]
  }
  user_data = base64gzip("#cloud-config\n${yamlencode(local.cloud_config)}")
}
