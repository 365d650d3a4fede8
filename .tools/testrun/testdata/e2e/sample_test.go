package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestCluster logs each run of a part with its seed, and fails as $FAULT says.
func TestCluster(t *testing.T) {
	path := filepath.Join(os.Getenv("RESULTS"), "runs")
	log, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	t.Run("first", func(t *testing.T) {
		fmt.Fprintln(log, "first", os.Getenv("RAPID_SEED"))
		time.Sleep(100 * time.Millisecond)
		t.Attr("queued", "1h")
	})
	t.Run("node's (second)", func(t *testing.T) {
		fmt.Fprintln(log, "second", os.Getenv("RAPID_SEED"))
		t.Run("nested", func(t *testing.T) {
			switch os.Getenv("FAULT") {
			case "fail":
				t.Fail()
			case "message":
				t.Log("earlier")
				t.Error("planted\nsecond line")
			case "panic":
				panic("planted")
			case "crash":
				os.Exit(3)
			default:
				time.Sleep(100 * time.Millisecond)
			}
		})
	})
}
