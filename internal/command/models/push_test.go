package models

import (
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
)

func TestPushBar(t *testing.T) {
	got := pushBar(client.PushProgress{Total: 4 << 30, Done: 1 << 30}, 8*time.Second)
	commandtest.CompareGolden(t, "model-push-bar", got+"\n")
}
