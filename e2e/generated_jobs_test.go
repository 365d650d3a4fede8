package e2e

import (
	"fmt"
	"strings"
)

const generatedGang = `
gang "generated" {
  template      = "jobspec"
  gpus          = %d
  gpus_per_node = 1
  command       = "python3"
  args          = [%q, %q]
  constraints   = [{ attribute = "$${node.unique.name}", operator = "regexp", value = %q }]
  %s
}`

const generatedJob = `
job "generated" {
  type = "batch"
  group "members" {
    count = %d
    task "main" {
      driver = "exec"
      config {
        command = "python3"
        args    = [%q, %q]
      }
      resources {
        device "nvidia/gpu" { count = 1 }
      }
    }
  }
  constraint {
    attribute = "${node.unique.name}"
    operator  = "regexp"
    value     = %q
  }
  meta {
    %s
  }
}`

const preemptorGang = `
gang "preemptor" {
  template    = "jobspec"
  tier        = "interactive"
  gpus        = %d
  command     = "true"
  constraints = [{ attribute = "$${node.unique.name}", operator = "regexp", value = %q }]
}`

func preemptorFile() string {
	return fmt.Sprintf(preemptorGang, generatedGPUs*len(victimNodes), strings.Join(victimNodes, "|"))
}

// jobFile returns the name and text of the file that submits a case from its directory.
func (p runPlan) jobFile(program, dir string) (name, text string) {
	settings := []string{
		`tier = "production"`, // min_share would protect the last background gangs for minutes
		fmt.Sprintf("retry_program = %t", p.retries > 0),
	}
	if p.retries > 0 {
		settings = append(settings, fmt.Sprintf("infra_retries = %d", p.retries))
	}
	if p.project {
		settings = append(settings, `project = "project"`)
	}
	nodes := strings.Join(p.nodes, "|")

	if p.nomadJob {
		if p.every != "" {
			settings = append(settings, fmt.Sprintf("checkpoint_every = %q", p.every))
		}
		meta := "gangd_" + strings.Join(settings, "\n    gangd_")
		return "run.nomad.hcl", fmt.Sprintf(generatedJob, len(p.Members), program, dir, nodes, meta)
	}
	if p.every != "" {
		settings = append(settings, fmt.Sprintf("checkpoint { every = %q }", p.every))
	}
	return "run.gang.hcl", fmt.Sprintf(generatedGang, len(p.Members), program, dir, nodes, strings.Join(settings, "\n  "))
}
