// Package container runs a lane's ranks in an image, as a rootless Docker would.
//
// The lane has one user namespace, in which the image's user is the lane's user on the host. Each rank
// has a mount namespace whose root is an overlay of the image's layers. Everything else is the lane's:
// its cgroup, devices, network and processes. A rank is thus an ordinary child of the keeper.
//
// The keeper mounts only the overlay as root. All paths that a tenant can influence are resolved by
// a child process that is already the lane's user.
//
// An OCI runtime would not fit: the keeper owns the cgroup, devices and signals, and ranks keep the tenant's groups.
package container
