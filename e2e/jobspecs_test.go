package e2e

import (
	"flag"
	"os"
	"testing"
)

var jobspecsPort = flag.Int("jobspecs.port", 17400, "first of the 200 ports of TestJobspecs' cluster")

// TestJobspecs submits work as Nomad users do, on the production profile, with ACLs and tokens.
func TestJobspecs(t *testing.T) {
	waitInQueue(t)
	torchPython(t)
	mpiDir(t)
	if !inPrivateNetwork(t) { // Open MPI's daemons refuse the loopback interface
		return
	}
	c := start(t, options{base: *jobspecsPort, clients: 2, env: []string{"PATH=" + os.Getenv("PATH"), "NODE_SETTING=inherited"}, vars: map[string]string{
		"production": "true", "log_level": "INFO", "heartbeat_grace": "20s", "protected": "1s", "lane_idle": "1h",
		"client_config": withSmallChroot(t, imageVolume(t, 2)), "tenant_images": "true",
	}})
	c.closesIdleLanes = true
	c.tell(t, jobspecParts...)
}

var jobspecParts = []part{
	{"translation", 0, translatedJobspecs},
	{"differential", 0, agreesWithNomad},
	{name: "reuse", run: reusedLanesAreClean},
	{"exec", 0, execInLanes},
	{name: "output", run: cancelledJobKeepsItsOutput},
	{name: "shards", run: shardsResumeTheirOwnState},
	{name: "image", run: gangImages},
	{name: "docker", run: dockerHabits},
	{name: "project", run: projectsRunAsTenant},
	{name: "mpi", run: mpiRunsAcrossLanes},
	{name: "shape", run: laneOverrides},
	{name: "head", run: headWithWorkers},
	{name: "handles", run: handlesSubmitGangs},
}
