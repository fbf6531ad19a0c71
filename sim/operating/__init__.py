"""The simulated operator, which follows the manual with the product's own tools, and sometimes departs from it."""
