// Package gang defines a gang's specification, its stored records, and the states of gangs and lanes.
//
// A Spec is what a user requested, and changes rarely. A Record is the gang's mutable state, and a Lane is that of one
// Nomad job which runs a member. All three are stored in Consul as JSON, so their field names must not change, and
// upgrade.go converts what earlier releases wrote. state.go has both state machines.
//
// Related definitions are in other packages:
//
//   - gangd/client has the requests and responses of the HTTP API, and the wait codes.
//   - ganginfo has the leader's query results that the API filters or converts, such as a gang's Status.
//   - attrs has the table of attributes from which a Spec is read.
//   - gpumodel names and matches GPU models.
//   - saves decides whether a program's checkpoint directories hold a whole save.
//
// The package is pure. It has no clock and does no I/O, so callers pass in times and IDs.
package gang
