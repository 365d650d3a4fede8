package main

import (
	"strings"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/jobspecs/ddim/bank"
	"github.com/gangd/gangd/jobspecs/ddim/sampler"
)

// sendNotices warns the client about params that have no effect. Only rank 0 sends them.
func (r *run) sendNotices() {
	if r.order.Rank != 0 {
		return
	}
	for _, message := range r.params.notices() {
		r.progress.Warn(runner.ClassInputIgnored, message)
	}
}

// notices returns a sentence for each param without an effect. Customers see them, so none quotes a prompt.
func (p params) notices() []string {
	var messages []string
	if isUnreadable(p.Prompt) {
		messages = append(messages, "The prompt has no effect, because the model knows none of its words.")
	}
	if isUnreadable(p.NegativePrompt) {
		messages = append(messages, "The negative prompt has no effect, because the model knows none of its words.")
	}
	if p.Eta != defaultParams().Eta && p.Sampler != sampler.DPMpp2MSDE {
		messages = append(messages, "The input eta has no effect unless the sampler is dpmpp_2m_sde.")
	}
	return messages
}

func isUnreadable(prompt string) bool {
	return strings.TrimSpace(prompt) != "" && !bank.HasKnownWord(prompt)
}
