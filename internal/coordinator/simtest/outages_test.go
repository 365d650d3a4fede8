package simtest

import (
	"fmt"

	"github.com/gangd/gangd/internal/coordinator"
)

// template returns the version of the templates.
func (o *orchestrator) template() (uint64, error) {
	switch {
	case o.down:
		return 0, errNomadDown
	case o.stopped:
		return 0, fmt.Errorf("the job was stopped: %w", coordinator.ErrTemplate)
	}
	return o.version, nil
}

func (wr *writer) probeTemplate(a coordinator.ProbeTemplate) {
	wr.call("template/"+a.Name, &job{to: atNomad, do: func() (any, error) { return wr.w.nomad.template() }, done: func(out any, err error) coordinator.Input {
		version, _ := out.(uint64)
		return coordinator.TemplateProbed{Name: a.Name, Version: version, Err: err}
	}})
}
