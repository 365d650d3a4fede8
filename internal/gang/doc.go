// Package gang defines a gang's specification, its stored records, and the states of gangs and lanes.
//
// A Spec is what a user requested, and changes rarely. A Record is the gang's mutable state. A Lane is the state of
// one Nomad job that runs a member. All three are stored in Consul as JSON, so their JSON names must not change.
// upgrade.go converts the records of earlier releases, and state.go has the state machines of gangs and lanes.
//
// Related definitions are in other packages:
//
//   - gangd/client has the requests and responses of the HTTP API, and the wait codes.
//   - ganginfo has the leader's query results that the API filters or converts, such as a gang's Status.
//   - attrs has the table of attributes from which a Spec is read.
//   - gpumodel names and matches GPU models.
//   - saves decides whether a program's checkpoint directories hold a complete save.
//
// The package is pure. It has no clock and does no I/O, so callers pass in times and IDs.
package gang
