complete -o default -C gangd gangd
