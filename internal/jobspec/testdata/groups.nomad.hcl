job "groups" {
  type = "batch"
  group "first" {}
  group "others" {}
}
