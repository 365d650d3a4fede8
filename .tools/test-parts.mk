# The parts of `make test-full`. The Makefile includes this file.
#
#   NAME.about   what `make test-full PART=help` prints
#   NAME.needs   what the part needs beyond the set-up of `make test`: a target need-* below
#   NAME.e2e     its top-level tests in ./e2e
#   NAME.tagged  the name prefix of its tests in other packages, which have the build tag "full"

PARTS := gangs failures saves unattended weights images jobspecs training video-models engines sglang moderation production autoscaling whatif python guides browser upgrade vuln

gangs.about := long cases of placement, warm lanes, videos and rollouts
gangs.e2e   := TestGangs TestLanes TestRollouts

failures.about  := dying agents, network partitions, lost hosts, hung mounts and restored backups
failures.needs  := torch bindfs
failures.e2e    := TestDisturbances TestChaos TestRestore TestHosts TestContainment
failures.tagged := TestFailures_

saves.about := faults between a preemption and the end of its upload to a slow store
saves.needs := bindfs
saves.e2e   := TestLocalSaves

unattended.about := 30 minutes with a fault in each, and no operator
unattended.needs := bindfs
unattended.e2e   := TestUnattended

weights.about := distribution of weights from S3 and between nodes
weights.e2e   := TestWeights

images.about := tenants' images, private registries and Docker jobs
images.needs := production
images.e2e   := TestImages

jobspecs.about := Nomad jobs compared with plain Nomad, MPI and projects
jobspecs.needs := production torch gangrun mpi uv
jobspecs.e2e   := TestJobspecs

training.about  := PyTorch, Lightning, Hugging Face Trainer, DeepSpeed, Accelerate and JAX
training.needs  := torch gangrun launchers uv
training.e2e    := TestPyTorch TestFrameworks TestRunFrameworks TestDailyLoop TestLaunchers
training.tagged := TestTraining_

video-models.about  := diffusers pipelines with tiny weights
video-models.needs  := torch gangrun chromium
video-models.e2e    := TestVideoModels
video-models.tagged := TestVideoModels_

engines.about  := inference engines behind gangrun
engines.needs  := production gangrun
engines.e2e    := TestEngines
engines.tagged := TestEngines_

sglang.about := the real SGLang on two and four nodes, on the CPU with tiny weights
sglang.needs := gangrun sglang
sglang.e2e   := TestSGLang

moderation.about  := the classifier, with a pretrained model
moderation.needs  := torch
moderation.e2e    := TestClassifier
moderation.tagged := TestModeration_

production.about  := ACLs, TLS, S3 and isolation of tenants, with a current Nomad; OpenTofu
production.needs  := production tofu
production.e2e    := TestProduction TestTenants
production.tagged := TestOpenTofu_

autoscaling.about := the Nomad Autoscaler with a simulated cloud
autoscaling.needs := autoscaler
autoscaling.e2e   := TestAutoscaling

whatif.about := the replay of ten busy minutes, compared with what was measured
whatif.e2e   := TestWhatIf

python.about := the Python package, installed from its wheel and from git
python.needs := hatchling
python.e2e   := TestPythonPackage

guides.about := the commands of the README and the manual
guides.needs := torch gangrun manual uv
guides.e2e   := TestManual

browser.about := the console, the video page and a forwarded TensorBoard, in Chromium
browser.needs := chromium tensorboard
browser.e2e   := TestBrowser

upgrade.about  := a live upgrade from the previous release; stored SIF images and gangrun checkpoints
upgrade.needs  := release torch shards
upgrade.e2e    := TestRelease
upgrade.tagged := TestGangrun_

vuln.about := known vulnerabilities in dependencies

selected_parts = $(or $(PART),$(PARTS))
unknown_parts  = $(filter-out $(PARTS),$(PART))
list_parts     = printf '  %-14s %s\n' $(foreach part,$(PARTS),$(part) "$($(part).about)")

# $(call of_parts,FIELD) lists the field's values in the selected parts.
of_parts = $(foreach part,$(selected_parts),$($(part).$(1)))
# $(call any_of,WORDS) is a regular expression that matches each word.
any_of = ($(subst $() ,|,$(strip $(1))))

tagged_packages = $$(grep -rlx --include='*_test.go' '//go:build full' e2e internal jobspecs plugins gangd | xargs dirname | sort -u | sed 's|^|./|')

.PHONY: known-parts
known-parts:
ifneq ($(unknown_parts),)
	@echo "unknown part: $(unknown_parts). The parts are:" >&2; $(list_parts) >&2; exit 2
endif

.PHONY: test-parts
test-parts:
ifneq ($(strip $(call of_parts,tagged)),)
	@$(GO_TEST) -tags=full -timeout=1h -run='^$(call any_of,$(call of_parts,tagged))' $(tagged_packages)
endif
ifneq ($(filter browser,$(selected_parts)),)
	@$(GO_TEST) -tags=browser ./internal/ui
endif
ifeq ($(PART),)
	@$(GO_TEST) -timeout=3h ./e2e
else ifneq ($(strip $(call of_parts,e2e)),)
	@$(GO_TEST) -timeout=3h -run='^$(call any_of,$(call of_parts,e2e))$$' ./e2e
endif
ifneq ($(filter vuln,$(selected_parts)),)
	@$(MAKE) --no-print-directory vuln
endif

.PHONY: need-autoscaler need-bindfs need-chromium need-gangrun need-hatchling need-launchers need-manual need-mpi need-production need-release need-sglang need-shards need-tensorboard need-tofu need-torch need-uv
need-autoscaler: autoscaler
need-bindfs:
	@.tools/packages bindfs
need-chromium:
	@.tools/packages browser
need-gangrun:
	@.tools/python/provide gangrun >/dev/null
need-launchers:
	@.tools/python/provide launchers >/dev/null
need-hatchling:
	@.tools/python/provide wheel >/dev/null
	@CGO_ENABLED=0 .tools/compile go list -buildvcs=false -trimpath -deps -export ./gangd >/dev/null # what the wheel's build compiles
need-manual:
	@.tools/packages manual
need-mpi:
	@.tools/conda mpirun >/dev/null
need-production:
	@.tools/conda nomad weed >/dev/null
need-release: release-binaries
need-sglang:
	@.tools/python/provide sglang >/dev/null
need-shards:
	@.tools/python/provide shards >/dev/null
need-tensorboard:
	@.tools/python/provide tensorboard >/dev/null
need-tofu:
	@.tools/conda tofu >/dev/null
need-torch:
	@.tools/python/provide torch >/dev/null
need-uv:
	@.tools/python/provide uv >/dev/null
