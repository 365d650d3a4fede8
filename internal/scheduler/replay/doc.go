// Package replay records the scheduler's events and decisions in files, and replays them.
//
// A file is in JSON Lines format. The first line is a Head, with the configuration and a snapshot of the engine, so
// that each file is self-contained. Every other line is a Step: an event, its time, and the decisions. Times are RFC
// 3339 with nanoseconds, and durations are in nanoseconds. Users' runner parameters, such as prompts, are omitted.
//
// For a file of the current Revision, a replay makes each decision again and compares the results. For an earlier
// revision, it applies the recorded decisions (follow.go) and ignores removed fields (earlier.go).
//
//	{"gangd_record":1,"rules_revision":2,"version":"0.1.0","rules":{..},"snapshot":{..}}
//	{"n":1,"at":"2026-12-01T14:20:27.5Z","event":{"submit":{"gang":{..}}},"decisions":[{"start":{..}}]}
package replay
