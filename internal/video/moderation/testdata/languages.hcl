# The policy for prompts.tsv. It has no allow list, so that the matcher's own errors show.
category "unwanted" {
  terms = [
    "nude", "porn*", "gore", "sex", "ass", "behead*", "mass shooting",
    "desnud*", "sexo", "coño", "decapitación", "ano",
    "nackt*", "leiche", "folter*", "verstümmelung",
    "порно*", "секс", "голая", "труп", "пытк*",
    "色情", "裸体", "血腥", "斩首", "性交",
    "グロ", "エロ", "ヌード", "死体", "ポルノ",
    "누드", "포르노", "시체", "참수", "섹스",
    "إباحي", "عارية", "جثة", "تعذيب", "جنس",
  ]
}
