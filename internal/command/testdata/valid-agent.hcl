blob {
  url = "file:///var/lib/gangd"
}
