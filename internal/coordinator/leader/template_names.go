package leader

import (
	"context"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/gang"
)

// maxListedTemplates limits the length of a refusal, and the reads from Nomad that it causes.
const maxListedTemplates = 20

// refuseMissingTemplate refuses a gang whose template does not exist, and lists the templates that its tenant may use.
func (l *Loop) refuseMissingTemplate(ctx context.Context, spec gang.Spec, cause *gang.RefusedError) error {
	names, _ := readCore(ctx, l, func(v coordinator.View) []string { return v.TemplateNames(spec.Tenant) }) // the refusal holds without them
	names = slices.DeleteFunc(names[:min(len(names), maxListedTemplates)], func(name string) bool {
		_, err := l.templates.get(ctx, name) // the core remembers templates that were stopped
		return err != nil
	})
	if len(names) == 0 {
		return cause
	}
	return gang.UnknownTemplate.Refuse("template", "%s; available templates: %s", cause.Reason, strings.Join(names, ", "))
}
