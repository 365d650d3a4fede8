package main

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// cloudSDKs holds the import path prefixes of the cloud providers' SDKs.
var cloudSDKs = []string{
	"cloud.google.com/",
	"github.com/Azure/",
	"github.com/IBM/",
	"github.com/aws/",
	"gocloud.dev",
	"google.golang.org/api/",
}

// The plugin only reports counts. The Autoscaler's targets call the cloud.
func TestPlugin_ImportsNoCloudSDK(t *testing.T) {
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", ".")
	list.Stderr = t.Output()
	out, err := list.Output()
	must(t, err)
	imports := strings.Fields(string(out))
	if !slices.Contains(imports, "github.com/hashicorp/nomad-autoscaler/plugins/apm") {
		t.Fatalf("go list did not print the plugin's imports:\n%s", out)
	}
	for _, path := range imports {
		if slices.ContainsFunc(cloudSDKs, func(sdk string) bool { return strings.HasPrefix(path, sdk) }) {
			t.Errorf("the plugin imports %s", path)
		}
	}
}
