package hooks

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sylabs/sif/v2/pkg/sif"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// storedSIF returns the files of a template's image as release 0.3 stored it, with an empty file system.
func storedSIF(t *testing.T) *cache.Lease {
	t.Helper()
	partition, errPartition := sif.NewDescriptorInput(sif.DataPartition, strings.NewReader(""),
		sif.OptPartitionMetadata(sif.FsSquash, sif.PartPrimSys, "amd64"))
	config, errConfig := sif.NewDescriptorInput(sif.DataGenericJSON, strings.NewReader("{}"), sif.OptObjectName("oci-config.json"))
	if err := errors.Join(errPartition, errConfig); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	file, err := sif.CreateContainerAtPath(filepath.Join(dir, catalog.ImageFile), sif.OptCreateWithDescriptors(partition, config))
	if err != nil {
		t.Fatal(err)
	}
	if err := file.UnloadContainer(); err != nil {
		t.Fatal(err)
	}
	return &cache.Lease{Dir: dir}
}

func TestImage_SIFSeesTheHostsTmpUnlessItRunsAsATenant(t *testing.T) {
	for _, runAsTenant := range []bool{false, true} {
		var d launch.LaneDraft
		d.ImageFiles = storedSIF(t)
		// Without an allocation directory, the hook chooses the mounts and then mounts nothing.
		d.Lane = lane.Config{Container: new(lane.Container), RunAsTenant: runAsTenant, AllocDir: os.DevNull}

		err := Image{}.PrepareLane(t.Context(), machine.Prepare{}, &d)

		if !errors.Is(err, syscall.ENOTDIR) {
			t.Fatalf("got %v, want ENOTDIR", err)
		}
		for _, dir := range []string{"/tmp", "/var/tmp"} {
			if got := d.MountsAt(dir); got == runAsTenant {
				t.Errorf("run_as tenant is %v, and the host's %s is mounted: %v", runAsTenant, dir, got)
			}
		}
	}
}
