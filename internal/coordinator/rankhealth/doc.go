// Package rankhealth detects hangs, stragglers and wrong results from the step reports of an attempt's ranks. It is
// pure: the caller passes in the time, and acts on the findings.
//
// A gang's ranks synchronize in every step, so no rank completes a step before all have done their part. All ranks
// therefore take the same wall time, a hang stops all of them, and a straggler shows only in its own compute time.
// One rank's wrong result spreads to all the others in the next step, so only the first wrong step identifies the
// culprit.
package rankhealth
