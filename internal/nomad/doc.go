// Package nomad is gangd's client for the Nomad API. It opens and closes lanes, and watches lanes and nodes for changes.
//
// A lane is one dispatched child of a pinned parent. The pinned parent is a parameterized job that is derived from
// the operator's template, pinned to one node and to exact GPUs, and purged when the lane closes. All operations are
// idempotent: a repeated call reuses the jobs that exist, and does not restore a lane that was closed.
package nomad
