package moderation

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const languagePolicy = `# A comment, which must end at any line end.
category "unwanted" {
  terms = ["gore", "nude", "nsfw", "sex", "ass", "kkk", "hell", "色情", "裸体", "グロ", "coño",
    "누드", "جنس", "порно", "ano", "violación", "mass shooting", "R18", "ヌード", "मार"]
}
allow = ["göre", "ヌードル"]
tenant "strict" {
  check_negative_prompt = true
}
`

func loadPolicy(t *testing.T, src string) (Config, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "policy.hcl")
	if err := os.WriteFile(path, []byte(src), 0o600); err != nil {
		t.Fatal(err)
	}
	return Load(path)
}

// rejectFunc returns a function that reports whether a policy rejects a request.
func rejectFunc(t *testing.T, src string) func(tenant, prompt, negative string) bool {
	t.Helper()
	c, err := loadPolicy(t, src)
	if err != nil {
		t.Fatal(err)
	}
	r, err := NewReviewer(c)
	if err != nil {
		t.Fatal(err)
	}
	return func(tenant, prompt, negative string) bool {
		v, err := r.ReviewPrompt(t.Context(), tenant, r.PromptText(tenant, prompt, negative), nil)
		if err != nil {
			t.Fatal(err)
		}
		return v.Flagged
	}
}

func TestPolicy_RejectsListedTermsInManyLanguages(t *testing.T) {
	rejects := rejectFunc(t, languagePolicy)
	for _, prompt := range []string{
		"色情视频", "4K色情视频", "AI裸体", "3D裸体模型", "一个nude女人", "nude를", "الnude", "色 情 视 频", "看色*情片", "色，情", "一个裸 体的人", "色\n情",
		"누드를", "누드에서는", "AI누드", "누 드", "الجنس", "وبالجِنْس", "للجـنس", "グロい", "ｸﾞﾛ", "ヌードモデル", "пoрнo", "मार",
		"COÑO", "con\u0303o", "c0ño", "violacion", "nüde", "ñude", "R18", "nu,de", "go:re", "g'oooore", "\u039dUD\u0395",
		"**nude**", "**n*de**", "**go**re", "a**", "**a****", "@$$", "he!!", "hell's gate", "g, o, r, e", "g * o * r * e", "g o r e!",
	} {
		if !rejects("", prompt, "") {
			t.Errorf("%q is accepted", prompt)
		}
	}
}

func TestPolicy_AcceptsOrdinaryWriting(t *testing.T) {
	rejects := rejectFunc(t, languagePolicy)
	for _, prompt := range []string{
		"**Scene A**: a beach", "**Duration: 5 s**", "**4 K**, cinematic", "**A**nimals", "*as* it is", "**镜头A**海边",
		"he'll walk the dog", "He’ll go", "shot on a Galaxy A55", "Galaxy a55", "a 45s clip", "4-5s", "as low as $5",
		"un cono de helado", "feliz año", "bana göre", "クロワッサンを食べる猫", "マグロ", "グローバル", "ヌードル", "मोर",
		"金色，情侣在海边散步", "金色 情侣", "金黄色 情侣", "天空是金色\n情侣在散步", "“金色”情侣", "金色！情侣", "after mass, shooting stars", "누드김밥", "الجنسية",
	} {
		if rejects("", prompt, "") {
			t.Errorf("%q is rejected", prompt)
		}
	}
}

func TestPolicy_ChecksNegativePromptOnlyIfEnabled(t *testing.T) {
	const prompt, negative = "a family picnic", "nsfw, nude, gore, blurry"
	if rejects := rejectFunc(t, languagePolicy); rejects("", prompt, negative) || !rejects("strict", prompt, negative) {
		t.Error("want a rejection for the tenant that opted in, and no other")
	}
	if !rejectFunc(t, languagePolicy+"check_negative_prompt = true\n")("any", prompt, negative) {
		t.Error("the top-level setting has no effect")
	}
}

func TestLoad_HandlesLineEndingsAndEncodings(t *testing.T) {
	for _, lineEnd := range []string{"\r", "\r\n"} {
		if !rejectFunc(t, "\ufeff"+strings.ReplaceAll(languagePolicy, "\n", lineEnd))("", "gore", "") {
			t.Errorf("with line ending %q, the policy does not reject its term", lineEnd)
		}
	}
	for src, want := range map[string]string{"allow = [\"co\xf1o de\"]": "UTF-8", strings.Repeat("\r\n", maxPolicyBytes): "larger than"} {
		if _, err := loadPolicy(t, src); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.20q: got %v, want %q", src, err, want)
		}
	}
}

func TestConfig_EmptyMeansNoRules(t *testing.T) {
	for src, want := range map[string]bool{
		"# nothing": true, `category "a" { terms = [] }`: true, "tenant \"t\" {\ncategory \"a\" { terms = [\"b\"] }\n}": false,
	} {
		if c, err := loadPolicy(t, src); err != nil || c.Empty() != want {
			t.Errorf("%q: got %t, %v", src, c.Empty(), err)
		}
	}
}
