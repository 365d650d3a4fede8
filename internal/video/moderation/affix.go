package moderation

import "regexp"

// Korean, Arabic and Hebrew attach particles, articles and pronouns to a word without a space.
var (
	koreanSuffix = regexp.MustCompile(`^(들|이|가|은|는|을|를|의|에|에서|에게|한테|께|와|과|랑|로|으로|도|만|나|부터|까지|처럼|보다|마다|조차|같은|` +
		`적|인|다|야|라는|라고|며|예요|에요|입니다|였다|었다|(당?(하|한|할|함|해|했)|되|된|됐).*)+$`)
	arabicArticle = regexp.MustCompile(`^[وف]?([بك]?ال|لل)$`)
	shortPrefix   = regexp.MustCompile(`^([وف]?[بل]?|ו?[הבל]?)$`)
	arabicSuffix  = regexp.MustCompile(`^(ة|ا|ات|ه|ها|هم|هن)$`)
)

const (
	maxAffix = 6
	// minStem keeps one-letter affixes from splitting the three-letter roots of Arabic and Hebrew.
	minStem = 3
)

// markAffixes marks where a stem can begin and end inside each word.
func markAffixes(symbols []symbol) {
	for _, word := range words(symbols, boundaryGap) {
		if isWestern(word[0].rune) {
			continue
		}
		for n := 1; n < len(word) && n <= maxAffix; n++ {
			stem := len(word) - n
			prefix, suffix := spell(word[:n]), spell(word[stem:])
			word[n].afterPrefix = arabicArticle.MatchString(prefix) || stem >= minStem && shortPrefix.MatchString(prefix)
			word[stem].startsSuffix = koreanSuffix.MatchString(suffix) || stem >= minStem && arabicSuffix.MatchString(suffix)
		}
	}
}
