package compat

// This file lists everything that the current version has removed on purpose.

// removedSettings are the attributes and blocks that agent configurations and scenarios no longer accept, without block labels.
// UpgradeConfig applies their upgrade steps. Keep an entry as long as the cluster.hcl of any release uses it.
var removedSettings = []string{
	"images",
	"limits.node_timeout",
	"tenant.private_storage",
	"tenant_defaults.private_storage",
	"tier.restart_unfenced",
	"videos.webhooks",
}

// removedNames lists, for each kind, the other parts of the previous release's interface that are gone. Each needs an
// upgrade step in docs/reference/releases.md. A name of gangrun or of the Go client is the first word of its lines in
// gangrun.txt or client.txt. Empty the lists when you record a release.
var removedNames = map[string][]string{
	"plugin setting":     {"lane_namespace", "partial_output_max_mib"},
	"setting default":    {"fairness.reclaim"},
	"Terraform variable": {"node_timeout"},
	"Terraform default":  {"auth"},
	"gangrun name":       {"GANGRUN_COMPARE_MIB"},
	"Go client name":     {},
}

// droppedFields are the stored JSON fields that the current version ignores, because nothing depends on their values.
// An entry is the end of a field's path, without array indexes. In a Consul record, the path starts with the kind of its key,
// and in a checkpoint with "manifest" or "tree". Fixtures keep these fields, so entries stay forever.
var droppedFields = []string{
	"attempts.earlier_losses",
	"lanes.host_mounts",
	"lanes.late_writer",
	"lanes.local_volumes",
	"manifest.file_lists",
	"manifest.trees",
	"restart_unfenced",
	"saved.file_lists",
	"saved.trees",
	"spec.training",
	"specs.training",
	"tree.writer",
	"unfenced.gone_at",
}
