"""Long work beside short requests, in real agents."""
