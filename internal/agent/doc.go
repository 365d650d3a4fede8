// Package agent wires the gangd daemon together: it connects the coordinator and the video service to Consul, Nomad,
// the blob store, the node link and the HTTP API.
package agent
