// Package clustercheck implements "gangd check", which tests the cluster by running gangs on it. Package
// internal/check plans the tests and judges their results.
package clustercheck
