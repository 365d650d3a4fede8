// Package saves decides whether the checkpoint directories of a gang hold one whole save.
//
// A program with protocol "none" does not say where a save ends. Each keeper therefore numbers the
// writes of every file, with or without a leader, and reports them as a Series. Judge compares the
// series of all members in three steps:
//
//  1. If ranks disagree, the save is incomplete however long it is quiet. That is so if a marker is
//     missing, if one rank's shard is behind another's, or if a member has not taken part (missing.go).
//  2. If the ranks agree, but a file of earlier saves is behind, the program has either left it out
//     or paused before it. If a file with a new name replaces it, the save is whole after a quiet
//     period. Otherwise a periodic checkpoint skips the save, but an attempt's last checkpoint takes
//     it after a quiet period. That period is much longer if a pause would explain what is missing,
//     and there is an earlier checkpoint to resume from (missing.go).
//  3. If nothing is behind, a save that is like the one before is whole at once. Any other may have
//     more files, and is whole after a quiet period (unknown.go).
//
// Judge keeps no state, so neither a failover nor an earlier verdict affects the next.
package saves
