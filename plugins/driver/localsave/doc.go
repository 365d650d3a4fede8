// Package localsave keeps the files of a checkpoint on a node after their attempt has ended.
//
// A Set is a directory with an index and hard links to the files, so making or restoring one takes the same time
// for any size. A set is either a local save, which the node has yet to upload, or holds copies of what the blob
// store has. Package spool stores the sets, uploads the saves, and deletes the copies.
//
// A link shares its content with the program's file, so two rules keep a set from mixing saves:
//
//   - From the save until the program's end, the Writer holds a lease on each new file. If the program opens one
//     for writing, the kernel delays that until the Writer has replaced the link with a copy.
//   - Every reader compares a file's size and modification time with the index. A resumed program may overwrite
//     a file before its upload has ended. That save is then lost as a whole, and the program has just made a newer one.
package localsave
