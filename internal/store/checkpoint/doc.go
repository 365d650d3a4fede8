// Package checkpoint keeps gang checkpoints in the blob store.
//
// A gang checkpoint is one step for which the shard of every rank is durable. It
// exists from the moment at which its manifest does, which is written once, after
// the shards; nothing else is ever resumed from. All of a gang lies below
// checkpoints/GANG/, in a folder for each attempt and step:
//
//	checkpoints/sea-3o0im9bc/0002-000017/manifest.json
//	checkpoints/sea-3o0im9bc/0002-000017/9f86d081…0f00a08.state    one a rank, named after its content
//	checkpoints/sea-3o0im9bc/0002-000017/2c26b46b…66e7ae.files     or a list of such objects, with their paths
//
// Keepers write and read; gangd's leader says what is committed and what is kept,
// and removes the rest once a gang has ended.
package checkpoint
