// Package check plans the gangs of `gangd check`, and turns their results into findings.
//
// Each test is a separate gang on one or two nodes, so that one node's failure cannot lose another node's results.
// The program is in jobspecs/check. This package is pure: the command runs the gangs.
package check
