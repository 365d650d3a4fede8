// Package savedir makes the checkpoint directory of an unmodified program persist across attempts.
//
// A checkpoint is the content of a gang's directories at a moment when they hold one whole save. The program does not
// announce that moment, so each node collects evidence, and the leader decides.
//
// # Terms
//
//   - A save is one set of state files that the program writes.
//   - The settle time (checkpoint_settle) is how long a directory must stay unchanged to be settled.
//   - A burst is a period of changes that are less than a settle time apart.
//   - A file's kind is its path with all numbers replaced by 0. A series counts the saves that have
//     written files of one kind.
//   - A marker is a file that the program writes last, to declare a save complete.
//   - A tree lists the files that one directory contributes to a checkpoint. The gang's pool holds
//     their contents in the blob store.
//   - A view is the set of files that one directory gets when a checkpoint is restored.
//
// # Algorithm
//
//  1. Scan. A Dir lists its directory several times in each settle time, compares the version of
//     each path with the previous one, and groups the changes into bursts (dir.go).
//  2. Number. Once nothing is changing or open for writing, the Node adds each changed file to the
//     series of its kind (node.go, series.go). If each rank writes a marker, a round counts those
//     markers (round.go).
//  3. Report. Status describes the series. Package saves compares the series of all members, and the
//     leader orders the snapshot of a Version that it has found complete (status.go, summary.go).
//  4. Save. A Snapshot seals the directory as a tree, and uploads what has changed (snapshot.go).
//  5. Restore. A Plan distributes the trees among the directories of the next attempt, and Track
//     continues the numbering from the histories in them (plan.go, restore.go, track.go).
//
// In the merged layout, a checkpoint has the latest version of each path from any node, except for the paths that any
// node has deleted. The other nodes delete their copies after the next checkpoint.
//
// # Invariants
//
//   - A node reports what it has seen, and never decides alone that a save is complete.
//   - Numbering depends on the program's writes and on signals, not on commits. A save that is never
//     committed still counts, and its files stay new until a snapshot of them is committed.
//   - Logs never delay a checkpoint. Neither logs nor temporary files are numbered.
//   - A snapshot has each file other than a log in one complete version, or it fails.
//   - A restored file is saved by one directory, unless another directory changes its copy.
//   - A file is deleted from a program's directory only if the program deleted it on another node.
package savedir
