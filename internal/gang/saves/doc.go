// Package saves decides whether the checkpoint directories of a gang hold one complete save.
//
// A program with protocol "none" does not report where a save ends. Each keeper therefore counts the writes of every
// file, even while there is no leader, and reports them as a Series. A file is "behind" if earlier saves wrote it,
// and the newest save has not yet. Judge compares the series of all members in three steps:
//
//  1. If the ranks disagree, the save is incomplete, however long no file changes. They disagree if a marker
//     is missing, if one rank's shard is behind another's, or if a member has not taken part (missing.go).
//  2. If the ranks agree but a file is behind, the program has either omitted the file or paused before
//     writing it. If a file with a new name replaces it, the save is complete after a quiet period, which
//     is a time in which no file changes. Otherwise a periodic checkpoint skips the save, and an attempt's
//     last checkpoint accepts the save after a quiet period. That period is much longer if a pause would
//     explain the missing file, and the gang has an earlier checkpoint to resume from (missing.go).
//  3. If no file is behind, a save that resembles the previous one is complete immediately. Any other save
//     may have more files to come, and is complete after a quiet period (unknown.go).
//
// Judge keeps no state, so neither a failover nor an earlier verdict affects the next verdict.
package saves
