// Package checkpoint stores gang checkpoints in the blob store.
//
// A checkpoint has one shard per rank, and exists once its manifest does. The manifest is written once, after the
// shards. Objects are named after their SHA-256:
//
//	checkpoints/GANG/ATTEMPT-STEP/manifest.json
//	checkpoints/GANG/ATTEMPT-STEP/SHA256.state   a shard of the runner protocol
//	checkpoints/GANG/ATTEMPT-STEP/SHA256.files   a shard that describes a directory: a Tree
//	checkpoints/GANG/ATTEMPT-STEP/member-N.*     a member's plan and part of a local save
//	checkpoints/GANG/files/ATTEMPT/SHA256.state  the content of a file in any Tree of the gang
//	checkpoints/GANG/ATTEMPT-999999999/          the final checkpoint, with its new contents and member-N.json
//
// Manifest.Trees also reads the checkpoints of releases 0.1 and 0.2, so callers need not know their formats.
//
// Keepers write and read checkpoints. The leader decides which are committed and kept, and itself commits local saves
// and the final checkpoint. Package lifetime deletes the checkpoints of gangs that have ended.
package checkpoint
