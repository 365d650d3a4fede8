package replay

import (
	"fmt"
	"math"
	"reflect"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// All values in a valid recording are within these limits. A file with values beyond them is corrupt, and replaying
// it could overflow sums, extend estimates forever, or allocate lists for nodes that do not exist.
const (
	maxCount    = 1 << 30 // the largest magnitude of any int
	maxQuantity = 1e15
	maxDuration = 100 * 365 * 24 * time.Hour
)

var (
	firstTime = time.Date(1970, 1, 1, 0, 0, 0, 0, time.UTC)
	lastTime  = time.Date(2150, 1, 1, 0, 0, 0, 0, time.UTC)
)

// checkLimits returns an error if a decoded value is out of range. Times stored as int64 are not checked, because the
// engine uses the maximum for "never".
func checkLimits(v any) error { return checkValue(reflect.ValueOf(v)) }

func checkValue(v reflect.Value) error {
	switch v.Type() {
	case reflect.TypeFor[time.Time]():
		if at := v.Interface().(time.Time); !at.IsZero() && (at.Before(firstTime) || at.After(lastTime)) {
			return fmt.Errorf("%s is not a time between %d and %d", at.Format(time.RFC3339), firstTime.Year(), lastTime.Year())
		}
		return nil
	case reflect.TypeFor[time.Duration]():
		if d := v.Interface().(time.Duration); d < 0 || d > maxDuration {
			return fmt.Errorf("%s is not a duration between 0s and %s", d, maxDuration)
		}
		return nil
	case reflect.TypeFor[gang.Member]():
		return checkGPUIndexes(v.Interface().(gang.Member).GPUs)
	case reflect.TypeFor[scheduler.Reclaim]():
		if r := v.Interface(); r != scheduler.ReclaimNone && r != scheduler.ReclaimCheckpointed && r != scheduler.ReclaimCheckpointable {
			return fmt.Errorf("unknown value %q", r)
		}
	case reflect.TypeFor[scheduler.Config]():
		if limit := v.Interface().(scheduler.Config).PlansPerMinute; limit < 0 {
			return fmt.Errorf("plans_per_minute: %d is negative", limit)
		}
	case reflect.TypeFor[scheduler.Tenant](), reflect.TypeFor[scheduler.Organization]():
		if quota := v.FieldByName("MaxGPUs").Int(); quota < 0 {
			return fmt.Errorf("max_gpus: %d is negative", quota)
		}
	}
	switch v.Kind() {
	case reflect.Int:
		if n := v.Int(); n < -maxCount || n > maxCount {
			return fmt.Errorf("%d is not between %d and %d", n, -maxCount, maxCount)
		}
	case reflect.Float64:
		if f := v.Float(); !(math.Abs(f) <= maxQuantity) {
			return fmt.Errorf("%g is not between %g and %g", f, -maxQuantity, maxQuantity)
		}
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() {
			return checkValue(v.Elem())
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if err := checkValue(v.Field(i)); err != nil {
				return fmt.Errorf("%s: %w", fieldName(v.Type().Field(i)), err)
			}
		}
	case reflect.Slice:
		for i := range v.Len() {
			if err := checkValue(v.Index(i)); err != nil {
				return fmt.Errorf("number %d: %w", i, err)
			}
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			if err := checkValue(v.MapIndex(key)); err != nil {
				return fmt.Errorf("%v: %w", key, err)
			}
		}
	}
	return nil
}

// fieldName returns the JSON name of a field.
func fieldName(f reflect.StructField) string {
	if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
		return name
	}
	return f.Name
}

func checkGPUIndexes(gpus []int) error {
	for i, at := range gpus {
		if at < 0 || at >= cluster.MaxGPUsPerNode || i > 0 && at <= gpus[i-1] {
			return fmt.Errorf("invalid GPU indexes %v: must be ascending, from 0 to %d", gpus, cluster.MaxGPUsPerNode-1)
		}
	}
	return nil
}
