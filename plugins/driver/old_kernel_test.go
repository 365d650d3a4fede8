package main

import (
	"testing"

	"github.com/gangd/gangd/plugins/driver/process/oldkernel"
)

func TestOldKernel(t *testing.T) {
	oldkernel.Repeat(t, "^Test(TenantCode|RunAs|FixedUser|Tree|Reset|PartialOutput|Output|LaneFiles|Volumes)")
}
