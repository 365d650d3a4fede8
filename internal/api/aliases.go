package api

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// Names for the end-to-end and load tests. New code uses package client.
type (
	Gangs struct {
		Gangs []gang.Status
		Total int
	}
	Cluster   = client.Cluster
	ErrorBody = client.ErrorBody
)

// Error codes for the same tests.
const (
	CodeUnreadable = client.CodeUnreadable
	CodeRefused    = client.CodeRefused
)
