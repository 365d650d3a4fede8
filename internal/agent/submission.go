package agent

import (
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/gang"
)

// CheckSubmission applies the leader's limits on the size of a submission, which need no cluster.
func CheckSubmission(specs []gang.Spec) error {
	if err := gangs.CheckCount(specs); err != nil {
		return err
	}
	return gangs.CheckSize(specs)
}
