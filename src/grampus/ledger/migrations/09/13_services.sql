-- Why a service that follows its load has this many replicas. NULL for other services.
ALTER TABLE service ADD COLUMN scaled_for TEXT;
-- Since when a surplus replica gets no new requests, and finishes its open ones.
ALTER TABLE replica ADD COLUMN leaving INTEGER;
