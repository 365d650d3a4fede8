package taskconfig

import "time"

const (
	// AwaitUploads is the attribute of a task without a process, which ends with the node's uploads.
	AwaitUploads = "await_uploads"
	// HoldJobPrefix and a node ID name the job of that task.
	HoldJobPrefix = "gangd-hold."
	// ProtectJobPrefix and a pool's name name the job that protects nodes from scale-in. Its tasks end after ProtectFor instead.
	ProtectJobPrefix = "gangd-protect."
	ProtectFor       = 4 * time.Minute
	// UploadingAttribute is true on a node with partial output or logs left to upload. Its prefix keeps it out of the computed class.
	UploadingAttribute = "unique.driver.gang.uploading"
	// GoneAtAttribute is when a spot machine will have been terminated, in Unix seconds, or 0.
	GoneAtAttribute = "unique.driver.gang.gone_at"
)
