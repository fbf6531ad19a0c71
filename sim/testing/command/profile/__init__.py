"""What a run shows about a service: its timeouts, its pace, and the moments at which faults can aim."""
