// Package chart renders a simulation as a self-contained HTML page of charts. The page's size is bounded, regardless
// of the simulation's length and the cluster's size.
package chart
