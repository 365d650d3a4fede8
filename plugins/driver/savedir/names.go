package savedir

import "regexp"

var (
	stepNumber = regexp.MustCompile(`(?i)(step|epoch|iter|iteration)s?[-_=.]?[0-9]+|(checkpoint|ckpt)[-_=.]?[0-9]+/`)
	partNumber = regexp.MustCompile(`(?i)(rank|shard|part|node|host|worker|process|gpu|rng_state|random_states)[-_=.]?[0-9]+|[0-9]+-of-|[0-9_]+\.distcp`)
	// folderNumber matches the first folder that has a number.
	folderNumber = regexp.MustCompile(`^[^0-9]*[0-9][^/]*/`)
)

// fileName is a path, split by what its numbers mean. For step-20/rank-3.pt, step is "step-20", slot is
// "step-0/rank-3.pt", and stem is "step-0/rank-0.pt".
type fileName struct {
	// step holds the numbers that count saves: the numbers with a label such as "epoch", or else those in the first
	// numbered folder.
	step string
	// slot is the path with its step numbers replaced by 0. stem is slot with the numbers of ranks and shards replaced too.
	slot, stem string
}

func parseName(name string) fileName {
	var n fileName
	takeStep := func(match string) string {
		n.step += match
		return maskNumbers(match)
	}
	n.slot = stepNumber.ReplaceAllStringFunc(name, takeStep)
	if n.step == "" && !partNumber.MatchString(folderNumber.FindString(name)) {
		n.slot = folderNumber.ReplaceAllStringFunc(name, takeStep)
	}
	n.stem = partNumber.ReplaceAllStringFunc(n.slot, maskNumbers)
	return n
}
