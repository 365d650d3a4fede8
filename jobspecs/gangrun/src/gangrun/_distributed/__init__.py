"""torch.distributed's default process group, in a process that serves many gangs."""
