package gang

import (
	"math"
	"testing"
	"time"
)

// Charging usage in several parts, in any order, gives the same result as charging it at once.
func TestAccount_UsageDecays(t *testing.T) {
	const halfLife = time.Hour
	start := time.UnixMilli(1_800_000_000_000)
	at := func(minutes int) time.Time { return start.Add(time.Duration(minutes) * time.Minute) }
	whole := Account{}
	parts := Account{}
	whole.Charge(8, at(0), at(90), halfLife)
	parts.Charge(8, at(0), at(20), halfLife)
	parts.Charge(8, at(20), at(60), halfLife)
	parts.Charge(8, at(60), at(90), halfLife)
	for _, minutes := range []int{90, 100, 1000} {
		if a, b := whole.PastAt(at(minutes), halfLife), parts.PastAt(at(minutes), halfLife); math.Abs(a-b) > 1e-9 {
			t.Errorf("usage after %d minutes is %f if charged once and %f if charged in parts, want them equal", minutes, a, b)
		}
	}
	if whole.GPUMillis != parts.GPUMillis || whole.GPUMillis != 8*90*60*1000 {
		t.Errorf("charged %d GPU-milliseconds once and %d in parts, want 8 GPUs for 90 minutes in both", whole.GPUMillis, parts.GPUMillis)
	}
	if got := (&Account{Past: 8, At: Millis(at(0))}).PastAt(at(60), halfLife); math.Abs(got-4) > 1e-9 {
		t.Errorf("a usage of 8 GPUs decayed to %f after one half-life, want 4", got)
	}
	if got := Decayed(8, at(0), at(100_000), halfLife); math.Abs(got-8) > 1e-9 {
		t.Errorf("usage of 8 GPUs held for a very long time = %f, want 8", got)
	}
	if got := Decayed(8, at(5), at(0), halfLife) + Decayed(8, at(0), at(5), 0) + whole.PastAt(at(90), 0); got != 0 {
		t.Errorf("usage with a negative period or no half-life = %f, want 0", got)
	}
}

func TestDecodeAccount_RefusesCorruptRecords(t *testing.T) {
	for _, text := range []string{
		`{"v":1,"tenant":"other","past_gpus":1,"at":1,"gpu_ms":1}`, `{"v":1,"tenant":"a","past_gpus":-1}`, `{"v":1,"tenant":"a","gpu_ms":-1}`, `{"v":2,"tenant":"a"}`, `[]`,
	} {
		if _, err := DecodeAccount("ledger/a", []byte(text)); err == nil {
			t.Errorf("DecodeAccount accepted %s for tenant a, want an error", text)
		}
	}
	if a, err := DecodeAccount("ledger/a", Encode(Account{Version: 1, Tenant: "a", Past: 0.1, At: 5, GPUMillis: 7})); err != nil || a.Past != 0.1 {
		t.Error(a, err)
	}
}
