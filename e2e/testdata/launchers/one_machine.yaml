compute_environment: LOCAL_MACHINE
distributed_type: DEEPSPEED
deepspeed_config:
  zero_stage: 2
  deepspeed_multinode_launcher: pdsh
machine_rank: 0
main_process_port: 29500
num_machines: 1
num_processes: 8
rdzv_backend: static
same_network: true
