package taskconfig

const (
	// AwaitUploads is the attribute of a task without a process, whose stop waits for the node's uploads.
	AwaitUploads = "await_uploads"
	// HoldJobPrefix and a node ID name a job in which that task ends without being stopped.
	HoldJobPrefix = "gangd-hold."
)
