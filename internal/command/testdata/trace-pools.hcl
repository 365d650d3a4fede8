tier "production" { target_wait = "3m" }

pool "h100" {
  gpu          = "H100-80GB"
  max          = 8
  hourly_price = 100
  boot_time    = "2m"
}
