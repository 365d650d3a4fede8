package coordinator

// Disagreement is a way in which the records in Consul, the jobs in Nomad, and the
// keepers and runners on the nodes can fail to agree, and what gangd does of itself
// then.
type Disagreement struct{ When, Then string }

// Disagreements is the table of all that are known. The code that mends them is
// where each piece of news is taken in: lanejobs.go has Nomad's, launch.go and run.go
// the keepers', nodes.go the nodes', takeover.go and restore.go the records'. A test
// plays each row.
//
// Three rules decide all of them. Consul is believed of what should be: a job or a
// keeper that no record knows is ended, if it is ours and holds no work. The nodes are believed of what is: a lane
// that stays silent is lost, and its GPUs wait until its processes are gone. And a gang runs
// whole: what befalls one member stops all, and the gang is queued again.
var Disagreements = []Disagreement{
	{LaneWithoutJob, "the next leader opens it: the same attempt goes on"},
	{JobVanished, "the gang is queued again, and that is no failure of it"},
	{JobWithoutLane, "the job is purged, and its keeper refused, unless that runs a gang"},
	{ForeignLane, "it is left alone, and its node takes no gangs"},
	{AllocationWithoutKeeper, "the gang is queued again once its members are late, and avoids the node"},
	{KeeperVanished, "the lane is lost after lost_after, or when its node reports it gone: the gang is queued again"},
	{KeeperWithoutJob, "its gang is queued again, and the keeper ends; an idle one ends at once"},
	{KeeperWithoutLane, "the keeper is refused, and ends; the gang starts anew, whole"},
	{TwoAllocations, "the first one that asked is let in, the other one refused"},
	{LaneOfAnother, "the lane finishes that run without a record, and the gang that should have it is queued again"},
	{LaneRanAnother, "the lane ends, and the gang that it has by its record is queued again"},
	{EndedInPart, "it is queued again, whole"},
	{TemplateRemoved, "gangs that run go on; queued ones wait for it, and say what is missing"},
	{NodeRebooted, "its driver plugin lists no live lanes, so their gangs are queued again and the GPUs are free"},
	{NodeRenamed, "what runs there goes on, and its GPUs are nobody else's until it ends"},
	{ConsulForgotGang, "its lanes run on, and their nodes take no gangs, until it ends or `gangd doctor -fix` stops it"},
	{ConsulForgotAttempt, "the gang waits for the end of that attempt, and then runs again"},
	{ConsulForgotEnd, "it runs again, and its first result stands"},
	{ConsulForgotStop, "it is queued again, and that is no failure of it"},
	{ConsulInNewServers, "the leader raises the epoch, and the next term is obeyed"},
	{EventsMissed, "all nodes and jobs are listed anew, and what is missing in the list is gone"},
	{NomadSetBack, "the jobs of lanes that are no more are purged; gangs whose jobs are gone are queued again"},
	{NomadCollected, "the lane is closed, and its gang is queued again"},
	{ClockSetForth, "gangs run on; the hour counts as if it had passed, for max_run and for what tenants are charged"},
	{ClockSetBack, "gangs run on; nobody rests for longer than was meant, and the time since is not charged"},
}

// What can fail to agree.
const (
	LaneWithoutJob          = "a lane is opening, and Nomad has no job of it"
	JobVanished             = "the job of a lane that is opening is gone from Nomad"
	JobWithoutLane          = "Nomad has the job of a lane that has no record"
	ForeignLane             = "Nomad runs a lane that has no record, and not this installation's stamp"
	AllocationWithoutKeeper = "Nomad says that a lane's allocation runs, and no keeper was ever heard"
	KeeperVanished          = "a lane's allocation runs, and its keeper is no longer heard"
	KeeperWithoutJob        = "a keeper runs, and its job is gone from Nomad"
	KeeperWithoutLane       = "a keeper runs, and its lane has no record"
	TwoAllocations          = "Nomad runs two allocations of one lane"
	LaneOfAnother           = "a lane runs another gang than its record says"
	LaneRanAnother          = "a lane has run another gang since the one that it runs by its record"
	EndedInPart             = "some lanes of a gang that starts have run this attempt to its end, and others have not"
	TemplateRemoved         = "the template of gangs that wait was removed from Nomad"
	NodeRebooted            = "a node comes back from a reboot, without the keepers that it had"
	NodeRenamed             = "a node comes back under another ID, with the keepers that it had"
	ConsulForgotGang        = "Consul was set back, and a gang that runs has no record"
	ConsulForgotAttempt     = "Consul was set back, and has a gang queued that runs"
	ConsulForgotEnd         = "Consul was set back, and has a gang running that has ended"
	ConsulForgotStop        = "Consul was set back, and has a gang running whose lanes were told to leave it"
	ConsulInNewServers      = "Consul was set back in new servers, and keepers obeyed a later term"
	EventsMissed            = "Nomad's event stream was lost, and is there again"
	NomadSetBack            = "Nomad was set back: it has old jobs of lanes, and not the present ones"
	NomadCollected          = "Nomad collected the allocation of a lane that ended while no gangd led"
	ClockSetForth           = "the next leader's clock is an hour ahead"
	ClockSetBack            = "the next leader's clock is an hour behind"
)
