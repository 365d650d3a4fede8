// Package protect decides whether, and from when, a pending gang may stop a run. Claim.Judge combines the rules. Each
// rule has its own file, with the text that gangd explain shows for it.
//
// A ground is a reason that allows a stop, and a protection is a rule that forbids or postpones one. A run's owners
// are its tenant and that tenant's organization. Package scheduler defines the other terms.
package protect
