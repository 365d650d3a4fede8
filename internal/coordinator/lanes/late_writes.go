package lanes

import "github.com/gangd/gangd/internal/gang"

// MayWriteLate records that the lane's node may hold a tenant's unflushed writes to shared storage.
func (p *Pool) MayWriteLate(l *Lane, tenant string) { p.edit(l).LateWriter = tenant }

// LateWriter returns the tenant of MayWriteLate.
func (l *Lane) LateWriter() string { return l.rec.LateWriter }

// LateWriters lists the lanes of MayWriteLate whose end is still unconfirmed.
func (x *Index) LateWriters() (out []*Lane) {
	for _, l := range x.sorted {
		if l.rec.LateWriter != "" && l.rec.State != gang.LaneClosed {
			out = append(out, l)
		}
	}
	return out
}
