// Package cluster implements the commands that show and manage the hardware: nodes, pools, maintenance and quarantine.
package cluster
