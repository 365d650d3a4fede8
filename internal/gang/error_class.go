package gang

// ClassExit is the error class of a program without the runner protocol that exits with a nonzero code.
const ClassExit = "exit"

// ClassGPUsNotFree is the error class with which a keeper refuses to start ranks, because their GPUs are in use or
// NVML does not respond.
const ClassGPUsNotFree = "gpus_not_free"

// ClassMountHung is the error class with which a keeper gives up starting a rank because a file system does not
// respond. That file system holds the rank's program, its working directory or one of its mounts.
const ClassMountHung = "mount_hung"

// RankErrorText joins the class and message of a rank's error. It omits ClassExit, whose message is self-explanatory.
func RankErrorText(class, message string) string {
	if class == ClassExit {
		return message
	}
	return class + ": " + message
}
