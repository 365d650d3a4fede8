package gang

// ClassMountHung is the class of the error with which a keeper gives up starting a rank, because
// the file system of its program, working directory or mounts does not respond.
const ClassMountHung = "mount_hung"
