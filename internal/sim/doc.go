// Package sim runs a scenario against the scheduler in virtual time, to show what the scheduler decides before a real
// cluster depends on it.
//
// The simulator knows facts that are hidden from the engine: how long a gang really runs, which nodes are slow, and
// what fails when. The engine receives only the events that a real cluster would send. The simulator reads no clock
// and uses no unseeded randomness, so the same scenario yields the same records, byte for byte.
//
// There are two kinds of run time. Progress is run time at the gang's preferred size and speed 1, and is the unit of
// a gang's duration, the time of an exit, and lost work. Wall-clock run time, on whatever GPUs the gang has, is the
// unit of checkpoint intervals and max_run. Neither includes loading, restoring, or pausing for a checkpoint.
package sim
