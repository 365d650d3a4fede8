package gang

// ClassExit is the error class of a program without the runner protocol that exits with a nonzero code.
const ClassExit = "exit"

// ClassGPUsNotFree is the class of the error with which a keeper refuses to start ranks on GPUs
// that are in use, or about which NVML does not answer.
const ClassGPUsNotFree = "gpus_not_free"

// ClassMountHung is the class of the error with which a keeper gives up starting a rank, because
// the file system of its program, working directory or mounts does not respond.
const ClassMountHung = "mount_hung"

// RankErrorText joins the class and message of a rank's error, unless the message already says both.
func RankErrorText(class, message string) string {
	if class == ClassExit {
		return message
	}
	return class + ": " + message
}
