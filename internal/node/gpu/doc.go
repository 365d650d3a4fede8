// Package gpu discovers a node's GPUs through NVML, and monitors their health and use.
//
// A [Library] is an open NVML library, either the driver's or a simulated one. It lists the GPUs, reads their
// processes, memory and sensors, probes their health and delivers their events. A [Monitor] collects events and probe
// results, and notifies its owner of each change. [Health], which does no I/O, decides what an event or a probe
// result means. A value that a GPU or its driver cannot report never makes the GPU unhealthy. Each GPU is queried
// from its own goroutine through its own handle, so a lost GPU does not affect the others. NVML may still stall for
// all of them, which stops no running work. Package nvmltest runs tests against a stand-in for the real library.
//
// The simulated libraries ("mock:dgxa100", "mock:dgxh100", "mock:dgxh200" and "mock:dgxb200") read faults from a
// file, so that tests can break and repair GPUs from another process. Blank lines and lines that start with '#' are
// skipped. Every other line has one of these forms:
//
//	xid CODE gpu INDEX                       the GPU reports an XID error
//	xid CODE gpu INDEX action ACTION         the same, and the driver then requests this recovery action
//	action ACTION gpu INDEX                  the driver requests a recovery action, without an event
//	remap pending gpu INDEX                  a faulty memory row will be remapped by the next reset
//	remap failed gpu INDEX                   no spare row was left for a remapping
//	ecc gpu INDEX                            one more uncorrectable ECC error is counted
//	nvlink down gpu INDEX                    one more of the GPU's NVLinks is down
//	nvlink flap gpu INDEX                    an NVLink was lost, and is up again
//	fabric down gpu INDEX                    the GPU is not registered with the NVLink fabric
//	mig gpu INDEX                            the GPU is split into MIG instances
//	hang gpu INDEX                           NVML calls for the GPU do not return
//	throttle REASON gpu INDEX                the GPU's clocks are throttled, which is not a fault
//	load PERCENT gpu INDEX                   the GPU's utilization is fixed, until it is recovered
//	recover gpu INDEX                        the GPU is healthy again, and reports XID 154
//	recover all                              the same for every GPU
//	process gpu INDEX pid PID memory NMiB    a process holds GPU memory
//	exit gpu INDEX pid PID                   the process exits, and its memory is freed
//	hold gpu INDEX memory NMiB               memory is in use that belongs to no process
//
// ACTION is none, reset, reboot, drain_p2p, drain_and_reset, recover_imex, bus_reset or system_reboot. REASON is
// heat, power_brake, hardware (an unspecified hardware slowdown) or none.
//
// After an XID that requires a reset or a reboot, the GPU keeps requesting that action, or stays unreachable, until
// it is recovered. Row remapping, ECC errors and MIG raise an event, as with a real driver. Link and fabric faults
// are found by the next probe, within 10 s.
//
// Lines should be appended, and must end with a newline. Queries see a new line immediately, and a wait for events
// sees it within 50 ms. If the file shrinks, is replaced or disappears, all state is reset and the file is read from
// the start. The lines that exist when the library is opened set the initial state. Their events are not delivered,
// just as a real driver does not replay past events.
package gpu
