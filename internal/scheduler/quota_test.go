package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func TestQuota_IsHeldOnceNoVictimIsLeft(t *testing.T) {
	b := newBout(t, benchNode("n-0", "l0"))
	b.reconfigure(func(c *Config) { c.Tenants = []Tenant{{Name: "a", MaxGPUs: 20}} })
	b.submitOf("a", "victim", 1, time.Hour)
	submit := func(id string, gpus int) Event {
		g := needing(id, "high", gpus, gang.Need{}, time.Hour)
		b.seq++
		g.Seq, g.Spec.Tenant = b.seq, "a"
		return Submit{g}
	}
	b.apply(Together{submit("first", 8), submit("wide", 8), submit("narrow", 2)})
	b.wantVictim("first", "victim")
	b.wantCode("wide", gang.CodeQuota)
	b.wantCode("narrow", gang.CodeQuota)
}
