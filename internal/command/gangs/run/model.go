package run

import (
	"context"
	"fmt"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// checkModel refuses a -model that is not in the registry. The API accepts any name, because a runner may find its
// weights by itself, but the command would then get no GANGD_MODEL_DIR.
func checkModel(ctx context.Context, c *client.Client, model string) error {
	if model == "" {
		return nil
	}
	registry, err := c.Registry(ctx)
	if err != nil {
		return fmt.Errorf("look up the model: %w", err)
	}
	name := gang.ModelName(model)
	if slices.ContainsFunc(registry.Models, func(m client.RegistryModel) bool { return m.Name == name }) {
		return nil
	}
	return gang.RefuseField("model", "%s is not in the registry. See gangd model list; an operator adds one with gangd model push", name)
}
