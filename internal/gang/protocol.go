package gang

// Versions of the link protocol between nodes and agents. Agents are upgraded first, and a keeper runs its
// old code until its lane closes, so an agent serves the nodes of the previous release too.
const (
	// LinkProtocol is the version of this build. Raise it when a gang needs something that an earlier keeper would ignore.
	LinkProtocol = 6
	// DeliveryProtocol is the first version whose keepers leave a program's files to their node, and
	// whose leaders wait for that upload. Earlier keepers cannot read such files as inputs.
	DeliveryProtocol = 6
	// MinLinkProtocol is the protocol of MinNodeRelease. A driver or keeper below it finishes its gangs, and gets no new ones.
	MinLinkProtocol = 5
	// MinNodeRelease is the previous release.
	MinNodeRelease = "0.5"
)

// LinkService is the name of the Consul service through which nodes find the agents.
const LinkService = "gangd-link"
