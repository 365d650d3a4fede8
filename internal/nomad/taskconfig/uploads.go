package taskconfig

const (
	// AwaitUploads is the attribute of a task without a process, which ends with the node's uploads.
	AwaitUploads = "await_uploads"
	// HoldJobPrefix and a node ID name the job of that task.
	HoldJobPrefix = "gangd-hold."
	// UploadingAttribute is true on a node with partial output or logs left to upload. Its prefix keeps it out of the computed class.
	UploadingAttribute = "unique.driver.gang.uploading"
)
