package trace

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/timespan"
)

// TierRule assigns a tier to the jobs that have none in the trace and that meet its conditions. A zero condition
// matches every job.
type TierRule struct {
	Tier             string
	MinGPUs, MaxGPUs int
	// MaxEstimate is an upper limit on the user's run time estimate.
	MaxEstimate time.Duration
	Tenant      string
}

// ParseTierRule parses TIER, or TIER:CONDITION,CONDITION,... with the conditions min-gpus=N, max-gpus=N,
// max-estimate=DURATION and tenant=NAME.
func ParseTierRule(text string) (TierRule, error) {
	name, conditions, hasConditions := strings.Cut(text, ":")
	r := TierRule{Tier: name}
	if !gang.IsLabel(name) {
		return r, fmt.Errorf("%q has no tier name: use TIER, or TIER:max-gpus=1,max-estimate=10m", text)
	}
	if !hasConditions {
		return r, nil
	}
	for condition := range strings.SplitSeq(conditions, ",") {
		if err := r.parseCondition(condition); err != nil {
			return r, err
		}
	}
	return r, nil
}

func (r *TierRule) parseCondition(text string) error {
	key, value, _ := strings.Cut(text, "=")
	var err error
	ok := true
	switch key {
	case "min-gpus":
		r.MinGPUs, err = strconv.Atoi(value)
		ok = r.MinGPUs > 0
	case "max-gpus":
		r.MaxGPUs, err = strconv.Atoi(value)
		ok = r.MaxGPUs > 0
	case "max-estimate":
		r.MaxEstimate, err = timespan.Parse(value)
		ok = r.MaxEstimate > 0
	case "tenant":
		r.Tenant = toLabel(decode(value))
		ok = value != ""
	default:
		ok = false
	}
	if err != nil || !ok {
		return fmt.Errorf("invalid tier condition %q: use min-gpus=N, max-gpus=N, max-estimate=DURATION or tenant=NAME", text)
	}
	return nil
}

// matches reports whether the rule applies to a job.
func (r TierRule) matches(j *Job) bool {
	return j.GPUs >= r.MinGPUs &&
		(r.MaxGPUs == 0 || j.GPUs <= r.MaxGPUs) &&
		(r.MaxEstimate == 0 || j.userEstimate() <= r.MaxEstimate) &&
		(r.Tenant == "" || j.Tenant == r.Tenant)
}

// userEstimate returns the user's run time estimate. If the trace has none, it returns the true run time.
func (j *Job) userEstimate() time.Duration {
	if j.Estimate > 0 {
		return j.Estimate
	}
	return j.Duration
}
