package agent

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth/tokens"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/store/consul"
	"github.com/gangd/gangd/internal/video/moderation"
)

// newReviewer loads the moderation policy, and logs the settings that have no effect.
// The store is nil if the configuration is only checked.
func newReviewer(cfg *config.Videos, store *consul.Store, log hclog.Logger) (_ *moderation.Reviewer, err error) {
	var policy moderation.Config
	if cfg.Moderation != "" {
		policy, err = moderation.Load(cfg.Moderation)
		if err != nil {
			return nil, err
		}
		if policy.Empty() {
			log.Error("the moderation policy has no rules and rejects nothing", "file", cfg.Moderation)
		}
	}
	if c := cfg.Classifier; c != nil {
		policy.Classifier, err = newClassifier(c, store, log)
		if err != nil {
			return nil, err
		}
	}
	return moderation.NewReviewer(policy)
}

func newClassifier(c *config.Classifier, store *consul.Store, log hclog.Logger) (*moderation.Classifier, error) {
	settings := moderation.ClassifierConfig{URL: c.URL, Model: c.Model, Timeout: c.Timeout, Concurrency: c.AtOnce, Batch: c.Batch, Thresholds: c.Thresholds}
	if c.Service != "" {
		settings.URL = "http://" + c.Service + "/v1/moderations"
		if store != nil {
			settings.Instances = store.Resolver(c.Service)
		}
	}
	if c.TokenFile != "" {
		settings.Token = func() (string, error) { return tokens.ReadSecret(c.TokenFile) }
	}
	settings.TextOnly = func(categories []string) {
		log.Warn("the classifier does not check images or frames for some categories", "categories", categories)
		for _, name := range categories {
			if _, set := c.Thresholds[name]; set {
				log.Error("classifier threshold has no effect on images or frames", "category", name)
			}
		}
	}
	settings.IgnoresText = func() {
		log.Warn("the classifier has no text model, so only the moderation policy checks prompts")
	}
	return moderation.NewClassifier(settings)
}

// checkModeration reports a policy file that is invalid or has no rules.
func checkModeration(cfg *config.Videos) []client.Finding {
	if cfg == nil || cfg.Moderation == "" {
		return nil
	}
	f := client.Finding{Where: "gangd", Advice: "correct the file, test it with gangd moderate, and reload the agents"}
	switch policy, err := moderation.Load(cfg.Moderation); {
	case err != nil:
		f.Problem = err.Error()
	case policy.Empty():
		f.Problem = "the moderation policy " + cfg.Moderation + " has no rules and rejects nothing"
	default:
		return nil
	}
	return []client.Finding{f}
}

// checkClassifier reports an unusable token, and a service without healthy instances. It ignores Consul errors, which
// checkConsul reports.
func (c *checkup) checkClassifier(ctx context.Context) {
	v := c.cfg.Videos
	if v == nil || v.Classifier == nil {
		return
	}
	if path := v.Classifier.TokenFile; path != "" {
		if _, err := tokens.ReadSecret(path); err != nil {
			c.classifierFindings = []client.Finding{{Where: "gangd", Problem: "classifier: " + err.Error(), Advice: "correct the classifier's token_file"}}
		}
	}
	if v.Classifier.Service == "" {
		return
	}
	if healthy, err := c.consul.Instances(ctx, v.Classifier.Service); err == nil && len(healthy) == 0 {
		c.classifierFindings = append(c.classifierFindings, client.Finding{
			Where:   "gangd",
			Problem: "the classifier's service " + v.Classifier.Service + " has no healthy instance in Consul, so no video is published",
			Advice:  "check its Nomad job, and that the agents' Consul token may read the service; see docs/operate/moderation.md",
		})
	}
}

// moderationWarnings reports a video service without a classifier. A policy's rules, including
// those of tenants, apply only to text, and its image list finds only known images.
func moderationWarnings(cfg *config.Videos) []client.Finding {
	if cfg == nil || cfg.Classifier != nil {
		return nil
	}
	return []client.Finding{{
		Where:   "gangd",
		Problem: "rendered frames are not classified: a moderation policy checks only text and known images, so a video is published whatever it shows",
		Advice:  "run a classifier, add a classifier block to the videos block, and reload the agents; see docs/operate/moderation.md",
	}}
}
