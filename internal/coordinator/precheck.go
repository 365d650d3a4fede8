package coordinator

import "github.com/gangd/gangd/internal/gang"

// Precheck applies the limits and policy that accepting a submission would, and changes nothing.
// It precedes work that a refused submission must not cause, such as pulling an image.
// It refuses a submission that was already accepted, which Submit then replays.
func (v View) Precheck(in SubmitRequest) error {
	c := v.core
	if earlier, err := c.gangs.byKey.replay(in.Specs); earlier != nil || err != nil {
		return gang.Refuse("the submission's idempotency key was already used")
	}
	if err := c.rates.check(c.cfg.Policy, in.Specs, c.now); err != nil {
		return err
	}
	_, _, err := c.checkDry(in)
	return err
}
