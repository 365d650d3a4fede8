// Package rankhealth detects hangs, stragglers and wrong results from the step reports of
// an attempt's ranks. It is values in, values out: time is given to it, and it does
// nothing about what it finds.
//
// A gang is a collective: no rank completes a step before all have done their part. So
// all take the same wall time, a hang stops all of them, and a straggler is known only
// by the time that it works itself. What a rank computes wrongly is in the next step of
// all the others: who is to blame is to be told by the first step that was wrong.
package rankhealth
