// Package localsave keeps the files of a checkpoint on a node after their attempt has ended.
//
// A Set is a directory with an index and hard links to the files, so creating or restoring one takes the same time
// for any size. A set is either a local save, which the node has yet to upload, or holds copies of files in the blob
// store. Package spool stores the sets, uploads the saves, and deletes the copies.
//
// A hard link shares its content with the program's file, so two rules keep a set from mixing saves:
//
//   - A Guard copies a new file before a program can overwrite it. The keeper holds a Guard from the save until
//     the program's end. The driver plugin holds one from before the gang can resume until the upload has ended.
//   - Every reader compares a file's size and modification time with the index. If a Guard has failed, the
//     whole save is lost.
package localsave
