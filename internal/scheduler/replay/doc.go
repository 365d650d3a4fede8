// Package replay records the scheduler's events and decisions in files, and replays them.
//
// A file is JSON, one object a line. The first, its Head, has the rules and a
// snapshot of the engine, so that each file stands alone; each other one is a
// Step: an event, its time, and the decisions. Times are RFC 3339 with
// nanoseconds, durations are in nanoseconds. What users gave their runners, such
// as prompts, is not in it.
//
// A file of the current Revision is decided again and compared. For an earlier one, the
// recorded decisions are followed (follow.go), and removed fields are ignored (earlier.go).
//
//	{"gangd_record":1,"rules_revision":2,"version":"0.1.0","rules":{..},"snapshot":{..}}
//	{"n":1,"at":"2026-12-01T14:20:27.5Z","event":{"submit":{"gang":{..}}},"decisions":[{"start":{..}}]}
package replay
