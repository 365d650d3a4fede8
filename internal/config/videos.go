package config

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// Videos configures the video API: its models, tenant limits, moderation and retention.
type Videos struct {
	Catalog video.Catalog
	// Limits is keyed by tenant. The entry for "" applies to all tenants without their own.
	Limits map[string]video.Limits
	// Currency is the ISO 4217 code of all prices.
	Currency string
	// Moderation is the path of the moderation policy, or empty.
	Moderation string
	// Classifier is nil if no classifier is configured.
	Classifier *Classifier
	// ModerationWait is how long a video waits while moderation is unavailable.
	ModerationWait time.Duration
	// SampleInterval is the longest gap between moderated frames.
	SampleInterval time.Duration
	// Keep is how long a video's files are kept after it has ended. Zero means forever.
	Keep time.Duration
	// ChargeCancelled bills a cancelled video for its completed part.
	ChargeCancelled bool
	// MaxLive limits the unfinished videos. MaxEnded limits the ended videos that stay in Consul.
	MaxLive, MaxEnded int
	MaxValidating     int
	Serving           video.Serving
}

// Classifier configures a moderation service that is compatible with OpenAI's POST /v1/moderations.
type Classifier struct {
	// Exactly one of URL and Service, the name of a Consul service, is set.
	URL, Service string
	// TokenFile holds the bearer token. It is empty if the service needs none.
	TokenFile string
	Model     string
	Timeout   time.Duration
	// AtOnce limits the concurrent requests, and Batch the frames in each.
	AtOnce, Batch int
	// Thresholds maps a category to the score at which content is rejected. For those categories, it replaces the
	// classifier's own decision.
	Thresholds map[string]float64
}

func defaultVideos() *Videos {
	return &Videos{
		Limits:         map[string]video.Limits{},
		Currency:       "USD",
		ModerationWait: 15 * time.Minute,
		SampleInterval: 500 * time.Millisecond,
		Keep:           30 * 24 * time.Hour,
		MaxLive:        100_000,
		MaxEnded:       10_000,
		MaxValidating:  512,
	}
}

// These constants limit a catalog's size, because every video that the catalog offers is planned once when the
// catalog is loaded.
const (
	maxVideoModels = 100
	maxAliases     = 1000
	maxOffered     = 32 // the maximum number of sizes, and of lengths, that one model offers
)

func (r *agentReader) videos(b *hcl.Block) {
	v := defaultVideos()
	r.agent.Videos = v
	diagsBefore := len(r.diags)
	var limits video.Limits
	found := r.read(b.Body, []attribute{
		{name: "default", set: nonEmptyText(&v.Catalog.Default), def: "the first model", doc: "The model or alias of requests that name none."},
		{name: "aliases", set: decode.Into(&v.Catalog.Aliases, aliases),
			doc: "Up to 1,000 alternative names for models, such as `{ wan = \"wan-2.2.1\" }`."},
		{name: "currency", set: decode.Into(&v.Currency, currency), def: `"USD"`, doc: "The ISO 4217 code of the currency of all prices."},
		{name: "moderation", set: nonEmptyText(&v.Moderation),
			doc: "The path of the [moderation policy](../operate/moderation.md#policy). A reload reads the file again."},
		{name: "moderation_wait", set: timeout(&v.ModerationWait), def: `"15m"`,
			doc: "A video fails if moderation is unavailable for this long."},
		{name: "sample_interval", set: durationBetween(&v.SampleInterval, 100*time.Millisecond, 10*time.Second), def: `"500ms"`,
			doc: "The longest gap between the moderated frames of a video. Frames at scene cuts are also moderated."},
		{name: "keep", set: duration(&v.Keep), def: `"30d"`,
			doc: "How long the files of an ended video are kept and served. `0s` keeps them forever."},
		{name: "charge_cancelled", set: boolean(&v.ChargeCancelled), def: "false",
			doc: "Charges for the completed part of a cancelled video."},
		{name: "max_live", set: intBetween(&v.MaxLive, 1, maxCount), def: "100000",
			doc: "The maximum number of unfinished videos, over all tenants."},
		{name: "max_validating", set: intBetween(&v.MaxValidating, 1, 10_000), def: "512",
			doc: "How many videos are [validated](../operate/validation.md) at once. The leader keeps their sampled frames in memory, about " +
				"1 MiB each, so the limit is lower in proportion for videos with over 48 samples."},
		{name: "max_ended", set: intBetween(&v.MaxEnded, 1, 100_000), def: "10000",
			doc: "The maximum number of ended videos that stay in Consul. Older ones are archived in the blob store."},
		{name: "public_url", set: optional(decode.Into(&v.Serving.PublicURL, baseURL)), def: "the request's scheme and `Host`",
			doc: "The base of a video's `urls`, which may have a path. Set it behind a proxy that terminates TLS or changes `Host`, " +
				"because gangd ignores `X-Forwarded-*` headers."},
		{name: "presigned_urls", set: durationBetween(&v.Serving.PresignFor, 10*time.Second, 7*24*time.Hour), def: "disabled",
			doc: "Makes a video's `urls` lead directly to S3, and sets their lifetime. `blob.url` must be an `s3://` URL with " +
				"credentials, whose endpoint clients can reach. Such downloads bypass the agents' limits, and only deleting the video " +
				"revokes a URL."}, // 7 days is S3's maximum
	},
		blockSchema{kind: "cors", read: r.cors, doc: "Lets web pages on other origins use the video API."},
		blockSchema{kind: "classifier", read: func(b *hcl.Block) { v.Classifier = r.classifier(b) },
			doc: "Sends prompts, input images and frames to a moderation service that is compatible with OpenAI's `/v1/moderations`."},
		blockSchema{kind: "limits", read: func(b *hcl.Block) { r.read(b.Body, videoLimitAttributes(&limits)) },
			doc: "Limits each tenant's use of the video API. A limit of 0 is unlimited. The expected cost of unfinished videos counts " +
				"toward the daily quotas."},
		blockSchema{kind: "model", label: "name", read: r.videoModel,
			doc: "Offers a [video model](../guides/video-model.md) to clients. There must be 1 to 100 models, each with at least one " +
				"`measured` and one `tier` block."},
	)
	v.Limits[""] = limits
	if len(r.diags) == diagsBefore {
		r.checkCatalog(&v.Catalog, found, b.DefRange)
	}
}

func (r *agentReader) classifier(b *hcl.Block) *Classifier {
	c := &Classifier{Timeout: 20 * time.Second}
	found := r.read(b.Body, []attribute{
		{name: "service", set: decode.Into(&c.Service, serviceName),
			doc: "A Consul service whose healthy instances serve `/v1/moderations` over HTTP. Set either this or `url`."},
		{name: "batch", set: intBetween(&c.Batch, 1, 64), def: "1 with `url`, 8 with `service`",
			doc: "The maximum number of frames in one request. OpenAI accepts only one."},
		{name: "url", set: decode.Into(&c.URL, endpoint),
			doc: "The service's full URL, such as `https://api.openai.com/v1/moderations`."},
		{name: "token_file", set: nonEmptyText(&c.TokenFile), doc: "A file that holds the bearer token for the service."},
		{name: "model", set: nonEmptyText(&c.Model), doc: "The `model` to request from the service."},
		{name: "timeout", set: timeout(&c.Timeout), def: `"20s"`, doc: "The time limit of one request."},
		{name: "at_once", set: intBetween(&c.AtOnce, 1, 1024), def: "64 with `url`, 3 with `service`",
			doc: "The maximum number of concurrent requests. With `service`, it is multiplied by the number of healthy instances."},
		{name: "thresholds", set: decode.Into(&c.Thresholds, decode.Map(decode.Between(decode.Float, 0.001, 1), "{ violence = 0.8 }")),
			doc: "The scores, from 0.001 to 1, at which categories reject, such as `{ violence = 0.8 }`. They replace the service's own " +
				"decision for those categories."},
	})
	if found.at["url"].Empty() == found.at["service"].Empty() {
		r.errorf("classifier", b.DefRange, "Set exactly one of url and service.")
	}
	if c.Service != "" {
		c.Batch = cmp.Or(c.Batch, 8)
		c.AtOnce = cmp.Or(c.AtOnce, 3)
	}
	c.Batch = cmp.Or(c.Batch, 1)
	c.AtOnce = cmp.Or(c.AtOnce, 64)
	if len(c.Thresholds) == 0 {
		c.Thresholds = nil // the moderation policy's version hashes this field
	}
	return c
}

// checkCatalog validates the aliases and the default against the models, which are already valid. It checks them
// separately, so that each error points to the right attribute.
func (r *agentReader) checkCatalog(c *video.Catalog, found attrRanges, blockRange hcl.Range) {
	if len(c.Models) == 0 {
		r.errorf("model", blockRange, `At least one model is required, such as model "wan-2.2" { ... }.`)
		return
	}
	if len(c.Models) > maxVideoModels {
		r.errorf("model", blockRange, "%d models exceed the limit of %d.", len(c.Models), maxVideoModels)
		return
	}
	if c.Default == "" {
		c.Default = c.Models[0].Name
	}
	aliased := video.Catalog{Models: c.Models, Aliases: c.Aliases, Default: c.Models[0].Name}
	r.reportCatalogErrors("aliases", found.at["aliases"], aliased.Check())
	if _, alias := c.Aliases[c.Default]; !alias {
		named := video.Catalog{Models: c.Models, Default: c.Default}
		r.reportCatalogErrors("default", found.at["default"], named.Check())
	}
}

// reportCatalogErrors records the errors from a catalog's Check, in a stable order.
func (r *agentReader) reportCatalogErrors(field string, at hcl.Range, err error) {
	all := flattenErrors(err)
	slices.SortFunc(all, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	for _, one := range all {
		r.errorf(field, at, "%v.", one)
	}
}

// tenantVideosBlock returns the schema of a tenant's videos block. Limits that the block omits are inherited from videos.limits.
func (r *agentReader) tenantVideosBlock(tenant string) blockSchema {
	return blockSchema{kind: "videos",
		doc: "Overrides `videos.limits` for this tenant, which inherits the limits that the block omits.",
		read: func(b *hcl.Block) {
			if r.agent.Videos == nil {
				r.errorf("videos", b.DefRange, "The video service is disabled: add a top-level videos { } block.")
				return
			}
			limits := r.agent.Videos.Limits[""]
			r.read(b.Body, videoLimitAttributes(&limits))
			r.agent.Videos.Limits[tenant] = limits
		}}
}

func videoLimitAttributes(l *video.Limits) []attribute {
	return []attribute{
		{name: "per_minute", set: intBetween(&l.PerMinute, 0, maxCount), def: "0",
			doc: "The maximum rate of requests for videos, which is also the burst size."},
		{name: "live", set: intBetween(&l.Live, 0, maxCount), def: "0", doc: "The maximum number of unfinished videos."},
		{name: "active", set: intBetween(&l.Active, 0, maxCount), def: "0",
			doc: "The maximum number of videos in progress. Further videos wait."},
		{name: "gpu_seconds_per_day", def: "0",
			doc: "The maximum GPU time per UTC day.",
			set: func(v any) error {
				var n int
				err := intBetween(&n, 0, math.MaxInt32)(v)
				l.GPUSeconds = int64(n)
				return err
			}},
		{name: "spend_per_day", set: decode.Into(&l.Spend, money), def: `"0"`,
			doc: "The maximum amount per UTC day, in the service's `currency`, with up to 6 decimals."},
		{name: "choose_version", set: boolean(&l.ChooseVersion), def: "false",
			doc: "Lets requests [name any pushed version](../guides/video-api.md#model-versions) of a model, as `NAME@VERSION`. Operators always can."},
	}
}

func aliases(v any) (map[string]string, error) {
	models, err := decode.Entries(func(alias string, model any) (string, error) {
		if !gang.IsLabel(alias) {
			return "", errors.New("is not a valid name: use letters, digits, '.', '_', '-' and '/'")
		}
		return decode.NonEmpty(model)
	}, `{ wan = "wan-2.2.1" }`)(v)
	if len(models) > maxAliases {
		err = fmt.Errorf("has %d entries; the limit is %d", len(models), maxAliases)
	}
	return models, err
}

var currencyPattern = regexp.MustCompile(`^[A-Z]{3}$`)

var currency = decode.Where(decode.Text, currencyPattern.MatchString, `is %q, but must be a three-letter currency code, such as "USD"`)

var serviceName = decode.Where(decode.Text, regexp.MustCompile(`^\w[\w.-]*$`).MatchString,
	`is %q, but must be the name of a Consul service, such as "gangd-moderation"`)

// endpoint decodes a service's full URL, which is used unchanged.
var endpoint = decode.Check(decode.Text, func(s string) error {
	u, err := url.Parse(s)
	if err != nil || u.Host == "" || u.User != nil || u.Scheme != "http" && u.Scheme != "https" {
		return errors.New(`must be a URL without a password, such as "https://api.openai.com/v1/moderations"`)
	}
	return nil
})

var money = decode.Parsed(decode.Expect(decode.Text, `must be an amount in quotes, such as "0.0012"`), video.ParseMoney,
	fmt.Sprintf(`is %%q, but must be an amount up to %s with at most 6 decimals, such as "0.0012"`, video.MaxMoney))
