package nomad

import (
	"context"
	"testing"

	"github.com/hashicorp/nomad/api"
)

func TestGPUCheck_PassesOnlyByExitingWithZero(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	for name, script := range map[string]string{
		"passes":  `test "$GANGD_GPU_UUID" = ` + gpus[0],
		"fails":   "exit 3",
		"missing": "no-such-command",
		"stopped": `trap "exit 0" INT TERM; while :; do sleep 0.05; done`,
	} {
		t.Run(name, func(t *testing.T) {
			job := newTemplate("check-"+name, script)
			// Use Nomad's default policies, which retry. The check must still run only once.
			job.TaskGroups[0].RestartPolicy = nil
			job.TaskGroups[0].ReschedulePolicy = nil
			register(t, c, job)
			if err := c.StartGPUCheck(t.Context(), name, *job.ID, onlyNode(t, c).ID, gpus[0]); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = c.PurgeGPUCheck(context.Background(), name) })
			if name == "stopped" {
				awaitCheckStatus(t, c, name, api.AllocClientStatusRunning)
				if err := c.deregister(t.Context(), checkPrefix+name, false); err != nil {
					t.Fatal(err)
				}
				awaitCheckStatus(t, c, name, api.AllocClientStatusComplete)
			}
			var check GPUCheck
			eventually(t, "the check has ended", func() bool {
				checks, _ := c.GPUChecks(t.Context())
				check = checks[name]
				return check.Passed || check.Failure != ""
			})
			if check.Passed != (name == "passes") || check.Rejected != (name == "fails") {
				t.Errorf("check = %+v, want it passed only after exit code 0, and rejected only after a failed test", check)
			}
		})
	}
}

func awaitCheckStatus(t *testing.T, c *Client, name, status string) {
	eventually(t, "the check is "+status, func() bool {
		allocations, _, _ := c.api.Jobs().Allocations(checkPrefix+name, false, nil)
		return len(allocations) > 0 && allocations[0].ClientStatus == status
	})
}
