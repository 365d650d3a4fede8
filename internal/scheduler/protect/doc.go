// Package protect decides whether, and from when, a pending gang may stop a run. Claim.Judge combines the rules. Each
// rule has its own file, with the text that gangd explain shows for it.
package protect
