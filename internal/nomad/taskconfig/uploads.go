package taskconfig

const (
	// AwaitUploads is the attribute of a task that has no process, and that ends when the node's uploads finish.
	AwaitUploads = "await_uploads"
	// HoldJobPrefix, followed by a node ID, is the ID of the job that runs an AwaitUploads task on that node.
	HoldJobPrefix = "gangd-hold."
	// UploadingAttribute is true on a node with partial output or logs left to upload. The prefix "unique." keeps it
	// out of Nomad's computed node class.
	UploadingAttribute = "unique.driver.gang.uploading"
)
