package gang

import (
	"errors"
	"fmt"
	"math"
	"time"
)

// Account is a tenant's fair-share ledger, stored in Consul under ledger/<tenant>. It covers only attempts that have
// ended. The usage of running attempts is computed from their lanes.
type Account struct {
	Version int    `json:"v"`
	Tenant  string `json:"tenant"`
	// Past is the charged usage in GPUs, decayed up to At. With the half-life h, a GPU that was held from time a to
	// time b counts 2^(-(At-b)/h) - 2^(-(At-a)/h). For a tenant that holds r GPUs for a long time, Past therefore
	// approaches r.
	Past float64 `json:"past_gpus"`
	// At is the time of the latest charge, in Unix milliseconds.
	At int64 `json:"at"`
	// GPUMillis is the total charged GPU time, without decay.
	GPUMillis int64 `json:"gpu_ms"`
}

// Charge adds the usage of GPUs that were held between from and to. The caller passes the current time as to.
func (a *Account) Charge(gpus int, from, to time.Time, halfLife time.Duration) {
	a.Past = a.PastAt(to, halfLife) + Decayed(gpus, from, to, halfLife)
	a.At = max(a.At, Millis(to))
	a.GPUMillis += int64(gpus) * max(0, to.Sub(from).Milliseconds())
}

// PastAt returns Past, decayed up to now.
func (a *Account) PastAt(now time.Time, halfLife time.Duration) float64 {
	if halfLife <= 0 {
		return 0
	}
	return a.Past * math.Exp2(-max(0, now.Sub(time.UnixMilli(a.At)).Seconds())/halfLife.Seconds())
}

// Decayed returns the decayed usage, in GPUs, of gpus that have been held between since and now.
func Decayed(gpus int, since, now time.Time, halfLife time.Duration) float64 {
	if halfLife <= 0 {
		return 0
	}
	return float64(gpus) * -math.Expm1(-math.Ln2*max(0, now.Sub(since).Seconds())/halfLife.Seconds())
}

// AccountKey returns the Consul key of a tenant's account.
func AccountKey(tenant string) string { return "ledger/" + tenant }

// DecodeAccount reads a tenant's account.
func DecodeAccount(key string, value []byte) (*Account, error) {
	a := new(Account)
	return a, decode(key, value, a)
}

func (a *Account) checkIntegrity(key string) error {
	switch {
	case AccountKey(a.Tenant) != key:
		return fmt.Errorf("record belongs to tenant %q", a.Tenant)
	case a.Past < 0 || math.IsNaN(a.Past) || a.GPUMillis < 0:
		return errors.New("usage must not be negative")
	}
	return nil
}
