// Package blob is the blob store, on S3 or a file system: content-addressed artifacts and
// write-once manifests.
//
// It stands on gocloud.dev/blob. Objects never change and are never written
// twice: a second writer of the same content succeeds without effect, one of
// other content is refused and is told what is there. That holds between
// processes, for a directory as for an object store.
package blob
