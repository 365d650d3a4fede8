// Package savedir makes the checkpoint directory of an unmodified program persist across attempts.
//
// A checkpoint is the content of a gang's directories at a moment when they hold one whole save. The
// leader picks that moment from the Status of each Node. A Snapshot then uploads what has changed,
// and a Plan merges the result into the directories of the next attempt.
//
// In the merged layout, a checkpoint has the latest version of each path from any node, without what
// any node has deleted. The other nodes delete their copies after the next checkpoint.
package savedir
