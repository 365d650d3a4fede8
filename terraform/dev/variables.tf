# With `make dev`, set these as TF_VAR_NAME. It sets data_dir itself, and PARK_MIB=64 has the effect of `gangd dev -park-mib 64`.

variable "servers" {
  description = "Nomad servers: 1, or 3 for a quorum that survives the loss of one."
  type        = number
  default     = 1

  validation {
    condition     = contains([1, 3], var.servers)
    error_message = "The number of servers must be 1 or 3."
  }
}

variable "clients" {
  description = "Nomad clients: the simulated GPU nodes."
  type        = number
  default     = 2

  validation {
    condition     = var.clients >= 0 && var.clients <= 100 && floor(var.clients) == var.clients
    error_message = "The number of clients must be between 0 and 100."
  }
}

variable "spot" {
  description = "Whether clients are spot nodes. The file spot in a client's directory is its termination notice."
  type        = bool
  default     = false
}

variable "autoscaling" {
  description = "Adds a spot and an on-demand pool of up to four nodes each, which the Nomad Autoscaler starts and stops. Requires make autoscaler."
  type        = bool
  default     = false
}

variable "boot_timeout" {
  description = "With autoscaling: how long an order may stay unfilled before demand falls back to the other pool."
  type        = string
  default     = "2m"
}

variable "agents" {
  description = "Number of gangd agents. One is elected leader."
  type        = number
  default     = 1

  validation {
    condition     = var.agents >= 0 && var.agents <= 8 && floor(var.agents) == var.agents
    error_message = "The number of agents must be between 0 and 8."
  }
}

variable "auth" {
  description = "Closes gangd, Consul and Nomad to all but the cluster's owner, whose tokens the file env loads. If false, any local user can run programs as the owner."
  type        = bool
  default     = true
}

variable "jobs_namespace" {
  description = "A Nomad namespace whose jobs submit gangs of the default tenant. `make dev` sets it, and creates the namespace."
  type        = string
  default     = ""
}

variable "tenant_images" {
  description = "Lets every tenant run images from any registry. `make dev` sets it."
  type        = bool
  default     = false
}

# The namespace is ml and the node pool gpu. gangd runs as daemon, who must be able to enter data_dir, with the policies of
# terraform/policies. Certificates are in data_dir/tls and tokens in data_dir/secrets; data_dir/env loads the operator's.
# It needs curl and OpenSSL 3. It remains a test cluster: SeaweedFS's internal ports are open to local users, S3 requests
# are signed but not encrypted, and destroy deletes the bucket.
variable "production" {
  description = "Enables auth, with HTTPS, narrow tokens, a namespace, a node pool, three Consul servers, a non-root gangd, an S3 server and a current Nomad."
  type        = bool
  default     = false
}

variable "gpu_grouping" {
  description = "The device plugin's grouping, by Nomad client. The default is \"gpu\"."
  type        = map(string)
  default     = {}
}

variable "client_config" {
  description = "Additional HCL for the client block, such as a host_volume, by Nomad client."
  type        = map(string)
  default     = {}
}

variable "with_plugins" {
  description = "Whether the clients run gangd's device and driver plugins. Without them they have no GPUs."
  type        = bool
  default     = true
}

variable "gpus_per_node" {
  description = "Simulated GPUs per client."
  type        = number
  default     = 8

  validation {
    condition     = var.gpus_per_node >= 1 && var.gpus_per_node <= 8 && floor(var.gpus_per_node) == var.gpus_per_node
    error_message = "The number of GPUs per client must be between 1 and 8."
  }
}

variable "nodes_per_leaf" {
  description = "Clients per leaf (rail group). Determines the node metadata gangd_leaf."
  type        = number
  default     = 2

  validation {
    condition     = var.nodes_per_leaf >= 1 && floor(var.nodes_per_leaf) == var.nodes_per_leaf
    error_message = "A leaf must have at least 1 node."
  }
}

variable "leaves_per_spine" {
  description = "Leaves per spine. Determines the node metadata gangd_spine."
  type        = number
  default     = 4

  validation {
    condition     = var.leaves_per_spine >= 1 && floor(var.leaves_per_spine) == var.leaves_per_spine
    error_message = "A spine must have at least 1 leaf."
  }
}

variable "ready_timeout" {
  description = "Timeout for all members of a gang to become ready, unless its template sets one. On timeout the gang is stopped and requeued."
  type        = string
  default     = "60s"
}

variable "weights_cache" {
  description = "Gives each Nomad client its own weights_dir. Disable it for a driver that predates that setting."
  type        = bool
  default     = true
}

variable "lane_idle" {
  description = "How long an idle lane keeps its weights loaded for the next gang. \"0s\" closes it immediately."
  type        = string
  default     = "5m"
}

variable "protected" {
  description = "Minimum run time before a gang can be preempted, in all tiers; empty to scale it with the cost of a restart."
  type        = string
  default     = ""
}

variable "node_pool" {
  description = "Nomad node pool of the clients; null for Nomad's default pool, or gpu with production."
  type        = string
  default     = null
}

variable "link_addresses" {
  description = "Link address (host:port) by client, such as that of a proxy. Unlisted clients discover it through Consul."
  type        = map(string)
  default     = {}
}

variable "agent_link_addresses" {
  description = "Advertised link address (host:port) by gangd agent, such as that of a proxy. Unlisted agents advertise their own."
  type        = map(string)
  default     = {}
}

variable "node_cpu_mhz" {
  description = "Simulated CPU capacity per client, independent of the host."
  type        = number
  default     = 200000
}

variable "node_memory_mib" {
  description = "Simulated memory capacity per client."
  type        = number
  default     = 1048576
}

# Offsets from base_port:
#   0 to 2     Consul: HTTP, Serf, RPC
#   10 + 3N    server-N: HTTP, RPC, Serf
#   20 + 3N    with production, consul-server-N: HTTPS, Serf, RPC
#   30 to 37   with production, S3 and SeaweedFS's internal ports
#   39 to 47   with autoscaling, the Autoscaler and the pools' nodes
#   50 + N     client-N: HTTP
#   150 + 2N   gangd-N: HTTP, link
#   170 + 2N   with production, consul-gangd-N: HTTPS, Serf
# Tasks of the Nth client get 120 dynamic ports from 20000 + 120N, whatever the base.
variable "base_port" {
  description = "First port of the cluster's 200-port range. Clusters on one host need base ports at least 200 apart."
  type        = number
  default     = 4600

  validation {
    condition     = var.base_port >= 1024 && var.base_port <= 32400 && floor(var.base_port) == var.base_port
    error_message = "base_port must be between 1024 and 32400, below the ephemeral port range."
  }
}

variable "data_dir" {
  description = "The agents' data directory, removed by destroy. Keep it short: Unix socket paths are limited to 107 bytes. Defaults to .dev/cluster in the repository."
  type        = string
  default     = null
}

variable "keep_data" {
  description = "Whether destroy keeps data_dir and its logs. The value from the last apply is used."
  type        = bool
  default     = false
}

variable "blob_url" {
  description = "URL of a blob store to use instead of blob_dir, such as s3://bucket?region=us-east-1."
  type        = string
  default     = null
}

variable "blob_dir" {
  description = "Blob store directory for checkpoints and videos. Never removed. Defaults to .dev/blob in the repository."
  type        = string
  default     = null
}

variable "bin_dir" {
  description = "Directory that contains consul, nomad, gangd and the plugins. Defaults to .bin in the repository."
  type        = string
  default     = null
}

variable "videos" {
  description = "Absolute path of the video service configuration file. Defaults to videos.hcl in this module."
  type        = string
  default     = null
}

variable "log_level" {
  description = "Log level of all agents."
  type        = string
  default     = "INFO"

  validation {
    condition     = contains(["TRACE", "DEBUG", "INFO", "WARN", "ERROR"], var.log_level)
    error_message = "log_level must be one of TRACE, DEBUG, INFO, WARN, ERROR."
  }
}

variable "min_heartbeat_ttl" {
  description = "Minimum heartbeat TTL of a Nomad client. A dead client is marked down after one to two TTLs plus heartbeat_grace."
  type        = string
  default     = "5s"
}

variable "heartbeat_grace" {
  description = "Grace period after the heartbeat TTL before Nomad marks a client down."
  type        = string
  default     = "2s"
}

variable "failover_heartbeat_ttl" {
  description = "How long a new Nomad leader waits for a client's first heartbeat."
  type        = string
  default     = "20s"
}

variable "max_kill_timeout" {
  description = "Longest kill_timeout that a client grants a task."
  type        = string
  default     = "10m"
}
