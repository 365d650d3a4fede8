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

// notices returns a sentence for each param that has no effect. Customers see these sentences, so they never quote a prompt.
func (p params) notices() []string {
	var messages []string
	if hasOnlyUnknownWords(p.Prompt) {
		messages = append(messages, "The prompt has no effect, because the model knows none of its words.")
	}
	if hasOnlyUnknownWords(p.NegativePrompt) {
		messages = append(messages, "The negative prompt has no effect, because the model knows none of its words.")
	}
	if p.Eta != defaultParams().Eta && p.Sampler != sampler.DPMpp2MSDE {
		messages = append(messages, "The input eta has no effect unless the sampler is dpmpp_2m_sde.")
	}
	return messages
}

// hasOnlyUnknownWords reports whether the prompt is not blank, but has no word of the bank's vocabulary.
func hasOnlyUnknownWords(prompt string) bool {
	return strings.TrimSpace(prompt) != "" && !bank.HasKnownWord(prompt)
}
