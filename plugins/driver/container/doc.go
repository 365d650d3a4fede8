// Package container runs a lane's ranks in an image, as a rootless Docker would.
//
// The lane has one user namespace, in which the image's user maps to the lane's user on the host. Each rank has a
// mount namespace whose root is an overlay of the image's layers. The cgroup, devices, network and process tree are
// the lane's, so a rank is an ordinary child of the keeper.
//
// The overlay is the only mount that the keeper creates as root. All paths that a tenant can influence are resolved
// by a child process that already runs as the lane's user.
//
// An OCI runtime would not fit: the keeper owns the cgroup, devices and signals, and ranks keep the tenant's groups.
package container
