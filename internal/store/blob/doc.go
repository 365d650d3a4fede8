// Package blob stores content-addressed artifacts and write-once manifests on S3 or a file system.
//
// It is built on gocloud.dev/blob. Artifacts and manifests are immutable. A second write of the same content succeeds
// without effect, and a write of different content fails with an error that includes the existing content. This holds
// across processes, both in a directory and in an object store.
package blob
