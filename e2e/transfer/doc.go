// Package transfer benchmarks the transfers of checkpoints and output, each beside a plain copy of the same files.
//
//	go test ./e2e/transfer -run '^$' -bench . -benchtime 3x
//
// The plain copy uses cp or tar for a file:// store. With -s3, the store is SeaweedFS and the plain copy uses rclone,
// which must be installed. Both sides are timed until their files are on the disk. -scale multiplies the sizes.
package transfer
