package container

import (
	"testing"

	"github.com/gangd/gangd/plugins/driver/process/oldkernel"
)

func TestOldKernel(t *testing.T) {
	t.Setenv(envLab, "") // the child creates its own mount namespace and directory
	oldkernel.Repeat(t, "^Test(Runtime|Container|Driver)_")
}
