package gang

// Party is what a failure is attributed to.
type Party string

// The parties.
const (
	PartyGang     Party = "gang"
	PartyTemplate Party = "template"
	PartyNode     Party = "node"
	// PartyService is a shared service: Nomad's servers or the blob store.
	PartyService Party = "service"
)
