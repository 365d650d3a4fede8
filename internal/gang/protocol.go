package gang

// Versions of the link protocol between nodes and agents. An agent also serves the nodes of the previous release,
// because agents are upgraded first, and a keeper runs its old code until its lane closes.
const (
	// LinkProtocol is the version of this build. Raise it when a gang needs something that an earlier keeper would ignore.
	LinkProtocol = 6
	// DeliveryProtocol is the first version in which the node, and not the keeper, uploads a program's files, and in
	// which the leader waits for that upload. Earlier keepers cannot read such files as inputs.
	DeliveryProtocol = 6
	// SetupProtocol is the first version in which a keeper runs a gang's setup.
	SetupProtocol = 6
	// MinLinkProtocol is the protocol of MinNodeRelease. A driver or keeper with an older protocol finishes its
	// gangs, and gets no new ones.
	MinLinkProtocol = 5
	// MinNodeRelease is the oldest release whose nodes get gangs. It is the previous release.
	MinNodeRelease = "0.5"
)

// LinkService is the name of the Consul service through which nodes find the agents.
const LinkService = "gangd-link"
