// Package chart renders a simulation as a self-contained HTML page of charts. Its size is
// bounded, however long the play was and however large the cluster.
package chart
