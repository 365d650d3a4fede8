# shellcheck shell=bash
# Two gangs have taken turns on the whole cluster.

operators_cluster 65534

for name in first second; do
	gangd submit -detach - <<-END
		gang "$name" {
		  template = "ddim"
		  gpus     = 16
		  params   = { prompt = "a red ball", steps = 5, step_ms = 1000 }
		}
	END
done
gangd wait first second
