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

const (
	// CodeTemplateUnavailable means that the gang's template is stopped, missing or invalid.
	CodeTemplateUnavailable Code = "template_unavailable"
	// CodeBlobStore means that a placed gang waits for the blob store.
	CodeBlobStore Code = "blob_store"
)

// Condition is an ongoing problem that the leader knows of. `gangd doctor` reports it while it lasts.
type Condition struct {
	// Where is nomad, blob, gangd, or the name of a node.
	Where   string
	Problem string
	Remedy  string
}
