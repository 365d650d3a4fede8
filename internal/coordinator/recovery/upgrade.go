package recovery

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// upgrade migrates the records of earlier releases that have to be rewritten in Consul. Conversions that need no
// write are done on decoding, by gang.Record.Upgrade.
//
// Each new leader runs it, and it is idempotent. It raises no record's version, so an agent of the previous release
// can lead afterward.
func (h *Inheritance) upgrade(now time.Time) {
	h.eraseSecrets()
	h.addQuarantineExpiry(now)
}

// eraseSecrets erases the secrets of gangs that have ended, which a leader before 0.3 did not do.
func (h *Inheritance) eraseSecrets() {
	for _, g := range h.Gangs {
		if !g.State.Terminal() {
			continue
		}
		stored := h.Specs[g.ID]
		if erased := stored.WithoutSecrets(); erased != stored {
			h.Specs[g.ID] = erased
			h.Repairs = append(h.Repairs, gang.Change{Key: gang.SpecKey(g.ID), Value: gang.Encode(erased)})
		}
	}
}

// addQuarantineExpiry adds an expiry and a tenant to the wrong-result quarantines of releases up to 0.4, which have
// neither. They expire an hour from now, so that a health check can confirm them first.
func (h *Inheritance) addQuarantineExpiry(now time.Time) {
	tenants := make(map[gang.ID]string)
	for _, g := range h.Gangs {
		tenants[g.ID] = g.Tenant
	}
	for i, stored := range h.Quarantines {
		if stored.Inferred() || stored.Manual || stored.Lane != "" {
			continue
		}
		q := *stored
		q.Until = gang.Millis(now.Add(time.Hour))
		q.Tenant = tenants[q.Gang]
		h.Quarantines[i] = &q
		h.Repairs = append(h.Repairs, gang.Change{Key: gang.QuarantineKey(q.UUID), Value: gang.Encode(q)})
	}
}
